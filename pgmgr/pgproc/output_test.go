package pgproc

import (
	"strings"
	"testing"
)

func TestAFailedToolsErrorIsToldWhateverFollowsIt(t *testing.T) {
	t.Parallel()
	early := "creating files\n2026 FATAL:  could not write: No space left on device\n2026 STATEMENT:  CREATE DATABASE\n\t\nchild ended\n" +
		"removing data\n"
	if got, want := Complaint(early),
		"2026 FATAL:  could not write: No space left on device | 2026 STATEMENT:  CREATE DATABASE"; !strings.HasPrefix(got, want) {
		t.Errorf("got %q", got)
	}
	if got := Complaint("a\ninitdb: error: b\n"); got != "a | initdb: error: b" {
		t.Errorf("got %q", got)
	}
}

package pgmgr

import (
	"strings"
	"testing"
)

func TestAToolsErrorIsQuotedFromItsBeginning(t *testing.T) {
	trace := strings.Repeat("    command/archive/push/push.c:archivePushCheck:123:(trace log level required for parameters)\n", 90)
	for out, want := range map[string]string{
		"INFO: begin\nASSERT: [025]: absolute path is not in base path\n" + trace:  "ASSERT: [025]: absolute path is not in base path command/",
		"ERROR: [104]: archive-push encountered error(s):\n   repo1: no such file": "ERROR: [104]: archive-push encountered error(s): repo1: no",
		"cp: cannot create regular file\n":                                         "cp: cannot create regular file",
	} {
		if got := toolsError(out); !strings.HasPrefix(got, want) {
			t.Errorf("got %.100q, want %q", got, want)
		}
	}
}

func TestPgBackRestRunsSynchronouslyWhereItCan(t *testing.T) {
	for _, line := range []string{`[ "$PGBACKREST_ARCHIVE_ASYNC" = n ]`, `[ -z "$PGBACKREST_ARCHIVE_ASYNC" ] # --spool-path=/x`} {
		if err := (walCommand{line: line}).run(t.Context()); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
}

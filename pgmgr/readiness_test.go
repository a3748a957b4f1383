package pgmgr

import (
	"strings"
	"testing"
)

func TestOnlyProgramsThatACommandSurelyNeedsAreLookedFor(t *testing.T) {
	for line, want := range map[string]string{
		"":                                      "",
		"pgbackrest --stanza=a archive-push %p": "pgbackrest",
		"test ! -f /a/%f && cp %p /a/%f":        "cp",
		"[ -f x ] && gzip < %p | /bin/put %f":   "gzip /bin/put",
		"cd /opt && ./push %p":                  "",
		"PATH=/opt push %p":                     "",
		"$HOME/push %p":                         "",
		"first %p || second %p":                 "",
		"sleep 1; cd /opt && ./push":            "sleep",
		"exit 1":                                "",
		":":                                     "",
	} {
		if got := strings.Join(executablesOf(line), " "); got != want {
			t.Errorf("%q needs %q, want %q", line, got, want)
		}
	}
}

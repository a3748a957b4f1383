package pgmgr

import (
	"os"
	"testing"

	"github.com/pgregent/regent/events"
)

// FuzzHostPort checks that no connection string causes a panic.
func FuzzHostPort(f *testing.F) {
	for _, s := range []string{`a b='c' \`, "host=a,b port=1,", "host='", "\u00a0=\x85"} {
		f.Add(s)
	}
	f.Fuzz(func(_ *testing.T, text string) { hostPort(text) })
}

func TestHostAndPortOfAConninfo(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{
		"user=a host=h port=1": "h:1", "host=h": "h:5432", "": "", "port=3": "", "host = 'a b' port= 7": "a b:7",
		"host=fd00::1 port=5433": "[fd00::1]:5433", "host=h port=x": "",
	} {
		if got := hostPort(in); got != want {
			t.Errorf("host and port of %q: %q, want %q", in, got, want)
		}
	}
}

func TestPasswordFileIsEscaped(t *testing.T) {
	t.Parallel()
	up := events.Upstream{Host: "fe80::1", Port: 5432}
	if got := passLines(up, Credentials{Username: `a:b`, Password: `p\:x`},
		Credentials{Username: "none"}); got != `fe80\:\:1:5432:*:a\:b:p\\\:x`+"\n" {
		t.Errorf("password file: %q", got)
	}
}

func TestARestoreCommandIsFoundWherePostgreSQLFindsIt(t *testing.T) {
	c := Config{DataDir: t.TempDir(), CustomConf: "own.conf"}
	for name, text := range map[string]string{"own.conf": "include 'wal.conf'", "wal.conf": "restore_command = 'get %f'"} {
		if err := os.WriteFile(c.DataPath(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got := c.StandbyRestoreCommand(); got != "get %f" {
		t.Errorf("found %q", got)
	}
}

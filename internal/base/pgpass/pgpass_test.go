package pgpass

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLinesAreReadAsLibpqReadsThem(t *testing.T) {
	for file, want := range map[File]string{
		"db1:5432:app:ann:pw":                     "pw",
		"*:*:*:*:pw\r\n":                          "pw",
		"#*:*:*:*:no\n\n*:*:*:*:pw\n*:*:*:*:no\n": "pw",
		"*:*:*:ann: p w \n":                       " p w ",
		`*:*:*:ann:a\:b\\c\`:                      `a:b\c\`,
		"*:*:*:ann:pw:comment\n":                  "pw",
		`\:\:1:5432:*:ann:pw`:                     "pw",
		"::1:5432:*:ann:pw":                       "pw",
		`\*:*:*:ann:no`:                           "",
		" db1:*:*:ann:no":                         "",
		"*:*:*:ann":                               "",
		"db2:*:*:*:no\n*:1:*:*:no\n*:*:x:*:no\n*:*:*:anna:no": "",
	} {
		if got := file.Find([]string{"db1", "::1"}, 5432, "app", "ann"); got != want {
			t.Errorf("%q: got %q, want %q", file, got, want)
		}
	}
}

func TestAFileThatOthersCanReadIsIgnoredWithAReason(t *testing.T) {
	t.Setenv("PGPASSFILE", filepath.Join(t.TempDir(), "passwords"))
	if err := os.WriteFile(Path(), []byte("*:*:*:*:pw"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(Path(), 0o640); err != nil {
		t.Fatal(err)
	}
	if file, err := Read(); file != "" || err == nil || !strings.Contains(err.Error(), "0600") {
		t.Errorf("%q, %v", file, err)
	}
}

func TestOnlyRegentsOwnLinesAreReplaced(t *testing.T) {
	const users, first, second = "*:*:*:postgres:a\r\n# note\ndb3:5432:*:repl:b", "db1:5432:*:repl:c\n", "db2:5432:*:repl:d\n"
	once := File(users).With(first)
	for _, file := range []File{once, File(strings.Replace(string(once), first, "", 1))} {
		if got, want := file.With(second), File(markOf(second)+second+users); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

package pgmgr

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgregent/regent/pgmgr/internal/disk"
)

func TestOnlyTheNewestLogsThatFitAreKept(t *testing.T) {
	t.Parallel()
	c := Config{DataDir: t.TempDir(), RunDir: t.TempDir()}
	newestFirst := []struct {
		name string
		size int
		kept bool
	}{{"log/Wed", 40, true}, {"log/Tue", 500, false}, {"log/Mon", 40, true}, {"log/Fri", 40, false}}
	for age, f := range newestFirst {
		path, at := c.DataPath(f.name), time.Unix(int64(1000-age), 0)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, make([]byte, f.size), 0o600), os.Chtimes(path, at, at))
		if err != nil {
			t.Fatal(err)
		}
	}
	if saveLogs(c, "log", 100) == nil {
		t.Error("nothing says that logs were left behind")
	}
	for _, f := range newestFirst {
		if kept := disk.Exists(filepath.Join(ownFilesDir(c), f.name)); kept != f.kept {
			t.Errorf("%s is kept: %t", f.name, kept)
		}
	}
}

func TestTheFilesThatAccessRulesNameAreKept(t *testing.T) {
	t.Parallel()
	c := Config{DataDir: t.TempDir(), RunDir: t.TempDir()}
	files := map[string]string{
		"pg_hosts.conf":  "a.example, b.example a.crt \"a b.key\" ca.crt # other\ninclude_dir hosts.d\n",
		"hosts.d/c.conf": "c.example c.crt \\\n c.key\ninclude ../pg_hosts.conf\n",
		"pg_hba.conf":    "include_if_exists more.conf\n", "more.conf": "local all bob,@admins peer\n",
		"a.crt": "", "a b.key": "", "ca.crt": "", "c.crt": "", "c.key": "", "admins": "", "other": "",
	}
	for name, text := range files {
		if err := createWithDirs(c.DataPath(name), text); err != nil {
			t.Fatal(err)
		}
	}
	if err := Offline(c, slog.New(slog.DiscardHandler)).saveOwnFiles(true); err != nil {
		t.Fatal(err)
	}
	for name := range files {
		if kept := disk.Exists(filepath.Join(ownFilesDir(c), name)); kept == (name == "other") {
			t.Errorf("%s is kept: %t", name, kept)
		}
	}
}

func createWithDirs(path, text string) error {
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600))
}

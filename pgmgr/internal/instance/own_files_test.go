package instance

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

func TestOnlyTheNewestLogsThatFitAreKept(t *testing.T) {
	t.Parallel()
	c := spec.Config{DataDir: t.TempDir(), RunDir: t.TempDir()}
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

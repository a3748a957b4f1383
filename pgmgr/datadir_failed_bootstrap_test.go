package pgmgr

import (
	"errors"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/pgregent/regent/pgmgr/internal/disk"
)

func TestAFailedBootstrapFreesOnlyThePlacesThatItHasFilled(t *testing.T) {
	t.Parallel()
	before, after := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	for name, test := range map[string]struct {
		marker        Marker
		shared, freed bool
	}{
		"the method has written the files": {Marker{Started: before}, false, true},
		"it has only copied the links":     {Marker{Started: after}, false, false},
		"post_bootstrap has failed":        {Marker{Started: after, Served: true}, false, true},
		"other files are there too":        {Marker{Started: before, Served: true}, true, false},
	} {
		c := Config{DataDir: t.TempDir(), RunDir: t.TempDir()}
		for link, file := range map[string]string{"/pg_wal": "/000000010000000000000001", "/pg_tblspc/16384": "/PG_15_1/1"} {
			outside := t.TempDir()
			err := errors.Join(os.MkdirAll(c.DataPath("pg_tblspc"), 0o700), os.Symlink(outside, c.DataDir+link), createWithDirs(outside+file, ""))
			if test.shared {
				err = errors.Join(err, createWithDirs(outside+"/PG_14_1/1", ""))
			}
			if err = errors.Join(err, Offline(c, slog.New(slog.DiscardHandler)).renameFailed("bootstrap", test.marker)); err != nil {
				t.Fatal(err)
			}
			empty, _ := disk.IsEmpty(outside)
			if whole := disk.Exists(c.DataDir + FailedEnd + link + file); empty != test.freed || !whole {
				t.Errorf("%s: the target of %s is empty: %t; the renamed data has its file: %t", name, link, empty, whole)
			}
		}
	}
}

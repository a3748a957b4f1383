package servertest

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/restore"
)

func TestALookAtTheArchiveListsOnlyWhatIsNew(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	s := newShop(t, "")
	s.backRest("stanza-create", "backup")
	// commit archives a segment with a commit in a later second, and returns its file.
	commit := func() (file string) {
		s.sql("SELECT pg_sleep(1.1)")
		name := s.sql("BEGIN; INSERT INTO spaced VALUES (0); COMMIT; SELECT pg_walfile_name(pg_switch_wal() - 1)")
		s.eventually("archives "+name, func() error { return wants(s.sql("SELECT last_archived_wal FROM pg_stat_archiver"), name) })
		files, _ := filepath.Glob(s.repo + "/archive/shop/*/*/" + name + "-*")
		return files[0]
	}
	look := func(before restore.Reach, unusable ...string) restore.Reach {
		c, err := restore.ReadCatalog(s.ctx(), s.Config(), slog.Default())
		s.must("read the catalog", err)
		r, err := c.Reach(s.ctx(), unusable, before)
		s.must("look", err)
		return r
	}
	wantWhole := func(when string, before restore.Reach, unusable ...string) {
		t.Helper()
		got, want := look(before, unusable...), look(restore.Reach{}, unusable...)
		if !slices.Equal(got.Periods, want.Periods) || got.Gap != want.Gap {
			t.Errorf("%s: got %+v, want %+v", when, got, want)
		}
	}
	away := func(file string) (back func()) {
		s.must("lose a segment", os.Rename(file, s.work+"/lost"))
		return func() { s.must("bring it back", os.Rename(s.work+"/lost", file)) }
	}
	commit()
	old := commit()
	commit()
	first := look(restore.Reach{})
	wantWhole("nothing is new", first)
	skipped := commit()
	commit()
	wantWhole("the archive has grown", first)
	labels, _ := filepath.Glob(s.repo + "/backup/shop/*F")
	wantWhole("the backup doesn't restore", first, filepath.Base(labels[0]))
	back := away(skipped)
	wantWhole("a new segment is missing", first)
	back()

	away(old)
	if got := look(first); got.Gap != "" || !got.Periods[0].To.After(first.Periods[0].To) {
		t.Errorf("old segments are listed again, or new ones are not: %+v after %+v", got, first)
	}
	stale := first
	stale.Mark = first.Mark[:strings.LastIndex(first.Mark, " ")] + fmt.Sprint(" ", first.Periods[0].To.AddDate(0, 0, -2).Unix())
	if got := look(stale); got.Gap != filepath.Base(old)[:24] || got.Mark != "" {
		t.Errorf("after two days, the loss of %s is not noticed: %+v", old, got)
	}
	history := filepath.Dir(filepath.Dir(old)) + "/00000002.history"
	s.must("begin a timeline", os.WriteFile(history, []byte("1\t1/0\tno recovery target specified\n"), 0o600))
	wantWhole("there is another timeline", first)
	s.must("end it", os.Remove(history))
	s.backRest("backup")
	wantWhole("after a backup", first)
}

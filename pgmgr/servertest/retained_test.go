package servertest

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// noServer is the keeper of a data directory in which nothing runs.
type noServer struct{ pgmgr.Postmaster }

func (noServer) Status(context.Context) (keeper.Status, error) { return keeper.Status{}, nil }

// retainHost has fake data with an external tablespace and WAL directory. Each file holds the name of its generation.
type retainHost struct {
	member
	t    *testing.T
	root string
	old  map[string]string
}

func newRetainHost(t *testing.T, bin string) *retainHost {
	root, err := os.MkdirTemp(filepath.Dir(bin), "host")
	h := &retainHost{t: t, root: disk.RealPath(root)}
	h.must(err)
	m, err := pgmgr.New(pgmgr.Config{
		BinDir: bin, DataDir: h.root + "/data", RunDir: h.root + "/run", Name: "n", Port: 1,
		Parameters: map[string]string{"unix_socket_directories": h.root + "/run"},
		Superuser:  pgmgr.Credentials{Username: "postgres"}, Replication: pgmgr.Credentials{Username: "postgres"},
	}, noServer{}, slog.New(slog.DiscardHandler))
	h.must(err)
	h.member = memberOf(m)
	h.put("15", "data/PG_VERSION")
	h.put("old", "data/global/pg_control", "data/base/1/1", "ts/PG_15_1/5/1", "wal/0001", "wal/0002", "wal/archive_status/0001.done")
	h.put("another cluster", "ts/PG_14_1/5/1")
	h.link("data/pg_wal", "wal")
	h.link("data/pg_tblspc/16384", "ts")
	h.old = h.inUse()
	return h
}

func fakePostgres(t *testing.T) string {
	bin := filepath.Join(t.TempDir(), "bin")
	if err := os.Mkdir(bin, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(bin+"/postgres", []byte("#!/bin/sh\necho 'postgres (PostgreSQL) 15.4'\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return bin
}

func (h *retainHost) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *retainHost) put(content string, names ...string) {
	for _, name := range names {
		h.must(os.MkdirAll(filepath.Dir(h.root+"/"+name), 0o700))
		h.must(os.WriteFile(h.root+"/"+name, []byte(content), 0o600))
	}
}

func (h *retainHost) link(name, to string) {
	h.must(os.MkdirAll(filepath.Dir(h.root+"/"+name), 0o700))
	h.must(os.Symlink(h.root+"/"+to, h.root+"/"+name))
}

// inUse returns the content of the data directory and its external directories.
func (h *retainHost) inUse() map[string]string {
	return treeOf(h.t, h.root+"/data", h.root+"/ts", h.root+"/wal")
}

// treeOf maps files to their content, and links to their targets.
func treeOf(t *testing.T, dirs ...string) map[string]string {
	t.Helper()
	found := map[string]string{}
	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			switch {
			case err != nil || e.IsDir():
			case e.Type()&fs.ModeSymlink != 0:
				found[path], err = os.Readlink(path)
			default:
				var b []byte
				b, err = os.ReadFile(path)
				found[path] = string(b)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return found
}

// killedAt runs the calls until the nth change of a file, and reports whether there was one.
func (h *retainHost) killedAt(n int, calls func()) (killed bool) {
	type kill struct{}
	h.Files.Before = func() {
		if n--; n < 0 {
			panic(kill{})
		}
	}
	defer func() {
		h.Files.Before = nil
		if r := recover(); r != nil {
			if _, killed = r.(kill); !killed {
				panic(r)
			}
		}
	}()
	calls()
	return false
}

// wantOld fails unless exactly the old data is in use, also when all that is kept has been deleted.
func (h *retainHost) wantOld(when string) {
	h.t.Helper()
	for range 2 {
		if now := h.inUse(); !maps.Equal(now, h.old) || pgmgr.Unfinished(h.root+"/run") {
			h.t.Fatalf("%s: marked: %t, and the files are\n%v, not\n%v", when, pgmgr.Unfinished(h.root+"/run"), now, h.old)
		}
		h.must(h.ClearShelves())
	}
	for path := range treeOf(h.t, h.root) {
		if strings.Contains(path, pgmgr.RetainedInfix) {
			h.t.Fatalf("%s: %s is never deleted", when, path)
		}
	}
}

func TestTheOldDataComesBackFromWhateverARestoreHasLeft(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	bin := fakePostgres(t)
	outside := func(h *retainHost) {
		h.put("new", "ts/PG_15_1/5/2", "wal/0002", "wal/0003", "wal/archive_status/0003.ready")
	}
	links := func(h *retainHost) { h.link("data/pg_wal", "wal"); h.link("data/pg_tblspc/16384", "ts") }
	for name, leave := range map[string]func(*retainHost){
		"nothing":            func(*retainHost) {},
		"only files outside": outside,
		"no links": func(h *retainHost) {
			outside(h)
			h.put("new", "data/backup.manifest", "data/global/pg_control.pgbackrest.tmp")
		},
		"no PG_VERSION": func(h *retainHost) { outside(h); links(h) },
		"everything":    func(h *retainHost) { outside(h); links(h); h.put("15", "data/PG_VERSION", "data/global/pg_control") },
	} {
		t.Run(name, func(t *testing.T) {
			for n, killed := 0, true; killed; n++ {
				h := newRetainHost(t, bin)
				h.must(h.Shelve(t.Context(), ""))
				h.must(h.Mark(pgmgr.VerbMethod))
				leave(h)
				retained := false
				back := func() {
					if !retained {
						h.must(h.Shelve(t.Context(), "new"))
					}
					retained = true
					h.must(h.Unshelve(""))
				}
				if killed = h.killedAt(n, back); killed {
					h.killedAt(n/2, back)
					back()
				}
				h.wantOld(fmt.Sprint("killed at change ", n))
			}
		})
	}
}

func TestAnInterruptedMoveCanBeTurnedAround(t *testing.T) {
	t.Parallel()
	bin := fakePostgres(t)
	for n, killed := 0, true; killed; n++ {
		h := newRetainHost(t, bin)
		killed = h.killedAt(n, func() { h.must(h.Shelve(t.Context(), "")) })
		h.must(h.Unshelve(""))
		h.wantOld(fmt.Sprint("putting aside killed at change ", n))
	}
	for n, killed := 0, true; killed; n++ {
		h := newRetainHost(t, bin)
		h.must(h.Shelve(t.Context(), ""))
		h.put("15", "data/PG_VERSION", "data/global/pg_control", "ts/PG_15_1/5/2", "wal/0002", "wal/0003")
		h.link("data/pg_wal", "wal")
		h.link("data/pg_tblspc/16384", "ts")
		restored := h.inUse()
		h.must(h.Mark(pgmgr.VerbMethod))
		h.must(h.Shelve(t.Context(), "new"))
		killed = h.killedAt(n, func() { h.must(h.Unshelve("new")) })
		h.must(h.Shelve(t.Context(), "new"))
		h.must(h.Unshelve(""))
		h.must(h.Shelve(t.Context(), ""))
		h.must(h.Unshelve("new"))
		if now := h.inUse(); !maps.Equal(now, restored) || !pgmgr.Unfinished(h.root+"/run") {
			t.Fatalf("killed at change %d: the new data has lost its marker, or is\n%v, not\n%v", n, now, restored)
		}
		h.must(h.Shelve(t.Context(), "new"))
		h.must(h.Unshelve(""))
		h.wantOld(fmt.Sprint("bringing back killed at change ", n))
	}
}

func TestAnUnusedUpgradeIsRemovedWhereverThatIsInterrupted(t *testing.T) {
	t.Parallel()
	bin := fakePostgres(t)
	for _, linked := range []bool{true, false} {
		for n, killed := 0, true; killed; n++ {
			h := newRetainHost(t, bin)
			h.put("17", "data.kept-new/PG_VERSION", "data.kept-new/global/pg_control", "data.kept-new/base/1/1", "wal.kept-new/0001")
			h.must(os.Mkdir(h.root+"/ts/PG_17_1", 0o700))
			if linked {
				h.put("new", "ts/PG_17_1/5/1")
				h.link("data.kept-new/pg_wal", "wal.kept-new")
				h.link("data.kept-new/pg_tblspc/16384", "ts")
				h.must(os.Rename(h.root+"/data/"+pgmgr.LiveControl, h.root+"/data/"+pgmgr.DisabledControl))
			}
			killed = h.killedAt(n, func() { h.must(h.ScrapUpgrade(t.Context(), "new")) })
			h.must(h.ScrapUpgrade(t.Context(), "new"))
			if disk.Exists(h.root + "/ts/PG_17_1") {
				t.Fatalf("killed at change %d: the new version's directory stays in the tablespace, where pg_upgrade refuses it", n)
			}
			h.wantOld(fmt.Sprint("killed at change ", n))
		}
	}
}

func TestAHalfDeletedShelfIsNotUsable(t *testing.T) {
	t.Parallel()
	bin := fakePostgres(t)
	for n, killed := 0, true; killed; n++ {
		h := newRetainHost(t, bin)
		h.must(h.Shelve(t.Context(), ""))
		killed = h.killedAt(n, func() { h.must(h.ClearShelves()) })
		if _, usable := h.Shelf(""); usable {
			h.must(h.Unshelve(""))
			h.wantOld(fmt.Sprint("killed at change ", n))
		}
		h.must(h.ClearShelves())
		if left, _ := filepath.Glob(h.root + "/*.kept-*"); len(left) > 0 {
			t.Fatalf("killed at change %d: %v stay", n, left)
		}
	}
}

func TestFilesOfAShelfThatWasMovedAwayAreNeitherMixedInNorDeleted(t *testing.T) {
	t.Parallel()
	h := newRetainHost(t, fakePostgres(t))
	h.put("earlier", "ts.kept-original/PG_15_1/5/9", "wal.kept-original/0009")
	h.must(h.Shelve(t.Context(), ""))
	h.put("late", "data/patroni.dynamic.json")
	h.must(h.Shelve(t.Context(), ""))
	h.put("later", "data/patroni.dynamic.json")
	h.must(h.Unshelve(""))
	h.must(h.ClearShelves())
	if now := h.inUse(); !maps.Equal(now, h.old) {
		t.Errorf("the files are\n%v, not\n%v", now, h.old)
	}
	if kept := treeOf(t, h.root+"/ts.kept-original.earlier-1", h.root+"/wal.kept-original.earlier-1"); len(kept) != 2 {
		t.Errorf("of the earlier files %v are left", kept)
	}
}

func TestARestoreStartsOverOnEmptyPlaces(t *testing.T) {
	t.Parallel()
	bin := fakePostgres(t)
	for n, killed := 0, true; killed; n++ {
		h := newRetainHost(t, bin)
		h.must(h.Shelve(t.Context(), ""))
		h.must(h.Mark(pgmgr.VerbMethod))
		h.put("new", "data/backup.manifest", "ts/PG_15_1/5/2", "ts2/PG_15_1/5/3", "wal/0002")
		h.link("data/pg_tblspc/16385", "ts2")
		again := func() { h.must(h.ClearForRestore(t.Context(), h.Config(), "new")) }
		killed = h.killedAt(n, again)
		again()
		if left := treeOf(t, h.root+"/data", h.root+"/ts", h.root+"/ts2", h.root+"/wal"); len(left) != 1 {
			t.Fatalf("killed at change %d: only the other cluster's file should be left: %v", n, left)
		}
		if kept, _ := h.Shelves(); !killed && len(kept) != 1 {
			t.Errorf("the earlier try still takes room: %v", kept)
		}
		h.must(h.Unshelve(""))
		h.wantOld(fmt.Sprint("killed at change ", n))
	}
}

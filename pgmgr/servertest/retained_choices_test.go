package servertest

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// From each change of a file on, one system call fails. The call must report that, and the old data must come back afterwards.
func TestAFailingDiskLosesNoRetainedData(t *testing.T) {
	shelve := func(h *retainHost) error { return h.Shelve(t.Context(), "") }
	for name, flow := range map[string]struct {
		before func(*retainHost)
		call   func(*retainHost) error
	}{
		"away": {func(h *retainHost) {}, shelve},
		"back": {func(h *retainHost) {
			h.must(shelve(h))
			h.must(h.Mark(pgmgr.VerbMethod))
			h.put("new", "data/backup.manifest", "wal/0002")
		}, func(h *retainHost) error { return h.Unshelve("") }},
		"cleared": {func(h *retainHost) {
			h.put("new", "data.kept-new/base/1/1", "wal.kept-new/0001")
			h.link("data.kept-new/pg_wal", "wal.kept-new")
		}, func(h *retainHost) error { return h.ClearShelves() }},
	} {
		for _, call := range []string{"rename", "unlink", "fsync"} {
			t.Run(name+"/"+call, func(t *testing.T) {
				bin, n := fakePostgres(t), 0
				for begun := true; begun; n++ {
					h, left := newRetainHost(t, bin), n
					flow.before(h)
					err := procs.FailingLater(call, func(begin func()) error {
						h.Files.Before = func() {
							left--
							if left == -1 {
								begin()
							}
						}
						return flow.call(h)
					})
					begun, h.Files.Before = left < 0, nil
					if err == nil { // then nothing is left to do
						done := treeOf(t, h.root)
						if err := flow.call(h); err != nil || !maps.Equal(done, treeOf(t, h.root)) {
							t.Fatalf("from change %d on, the failure is not reported: %v", n, err)
						}
					}
					h.must(h.Unshelve(""))
					h.wantOld(fmt.Sprint("failing from change ", n))
				}
				if n < 3 {
					t.Errorf("only %d changes", n)
				}
			})
		}
	}
}

// work starts a process in a directory, which then counts as another server's.
func (h *retainHost) work(dir string) {
	sleep, _ := exec.LookPath("sleep")
	cmd := exec.Command(h.t.TempDir()+"/postgres", "1000")
	cmd.Dir = h.root + "/" + dir
	h.must(errors.Join(disk.CopyFile(sleep, cmd.Path), os.Chmod(cmd.Path, 0o700), cmd.Start()))
	h.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() }) // it is killed
}

// arrange takes steps that are separated by semicolons. A path alone is a new file.
func (h *retainHost) arrange(steps string) (err error) {
	for step := range strings.SplitSeq(steps, "; ") {
		h.must(err)
		words := append(strings.Fields(step), "", "")
		generation := words[1]
		switch words[0] {
		case "shelve":
			err = h.Shelve(h.t.Context(), generation)
		case "unshelve":
			err = h.Unshelve(generation)
		case "clear":
			err = h.ClearShelves()
		case "scrap":
			err = h.ScrapUpgrade(h.t.Context(), generation)
		case "restore":
			err = h.ClearForRestore(h.t.Context(), h.Config(), generation)
		case "mark":
			verb := map[string]string{"clone": pgmgr.VerbClone}[words[1]]
			err = h.MarkAs(pgmgr.Marker{Verb: cmp.Or(verb, pgmgr.VerbMethod), Restore: words[1] == "restore",
				Left: &pgmgr.Fingerprint{}})
		case "obstacle": // it appears just before the next change of a file, or the nth
			n := pgmgr.Atoi(words[2])
			h.Files.Before = func() {
				n--
				if n <= 0 {
					h.put("", words[1]+"/file")
				}
			}
		case "note": // of an interrupted move, with a link that can't be replaced
			h.put(`{"end": ".kept-x", "places": [{"link": "base", "place": "`+h.root+`/w"}]}`, "data/regent.moving")
		case "link":
			h.link(words[1], words[2])
		case "work":
			h.work(words[1])
		case "mkdir":
			err = os.MkdirAll(h.root+"/"+words[1], 0o700)
		case "rm":
			err = os.RemoveAll(h.root + "/" + words[1])
		case "version":
			h.put(words[2], words[1]+"/PG_VERSION")
		default:
			h.put(words[0], words[0])
		}
	}
	return err
}

func TestWhatIsKeptAndWhatIsDeletedOfRetainedData(t *testing.T) {
	const (
		oldFile, control = "ts/PG_15_1/5/1", "data/global/pg_control"
		other            = "link other/pg_tblspc/1 ts; work other; "
		draft            = "version data.kept-new 17; "
		noted            = "data.kept-x/regent.moving; "
	)
	// After the steps, the paths in want exist, except those with a minus. The last step fails with the words after " ! ".
	for name, c := range map[string]struct{ steps, want string }{
		"a server runs":                     {"work data; shelve", control + " ! are running"},
		"the place is taken":                {"data.kept-original/file; shelve", control + " ! in the way"},
		"by a file":                         {"rm data; data/photos; data.kept-original; shelve", "data/photos ! in the way"},
		"the WAL's place is noted":          {"shelve", "run/pg_wal.link data -" + control + " -data.kept-original/regent.version"},
		"only that":                         {"rm data/pg_wal; shelve", "-run/pg_wal.link"},
		"another server's tablespace stays": {other + "shelve", oldFile},
		"so does a place of this name":      {"rm data/pg_wal; w.kept-x/1; link data/pg_wal w.kept-x; shelve x", "w.kept-x/1"},
		"and one in the data":               {"data/ts/PG_15_1/1; link data/pg_tblspc/2 data/ts; shelve", "data.kept-original/ts/PG_15_1/1"},
		"a dangling link is no place":       {"link data/pg_tblspc/2 none; shelve", "-data.kept-original/pg_tblspc/2.kept-original"},
		"nor is a directory behind a link":  {"rm data/pg_wal; rm data/pg_tblspc; t/1/PG_15_1/1; link data/pg_tblspc t; shelve", "t/1/PG_15_1/1"},
		"data in place of a restore's":      {"mark restore; shelve x; clear", "data.found-*/base/1/1"},
		"a restore's own":                   {"rm data; data/part; mark restore; shelve x", "data.kept-x/part"},
		"another method's":                  {"mark; shelve x", "data.kept-x/base/1/1 -run/unfinished.json"},
		"the version must be known":         {"rm data/PG_VERSION; rm ../bin; shelve", control + " ! postgres binary"},
		"or recorded":                       {"rm data/PG_VERSION; data/regent.version; rm ../bin; shelve", "data.kept-original/base"},
		"files of an interrupted move":      {"wal.kept-original/0001; rm wal; mkdir wal; shelve", "wal.kept-original/0001"},
		"a place that can't be read":        {"wal.kept-original; shelve", "wal.kept-original wal/0001 ! not a directory"},

		"other data is in place":         {"shelve; version data 15; unshelve", "data.kept-original/base ! holds other data"},
		"another server has the place":   {"shelve; ts/PG_15_1/9; " + other + "unshelve", "ts/PG_15_1/9 ! another server"},
		"the place is gone":              {"shelve; rm wal; unshelve", "wal/0001"},
		"or is a file":                   {"shelve; rm wal; wal; unshelve", "data.kept-original/base ! not a directory"},
		"an upgrade has taken its files": {control + ".old; rm " + control + "; shelve; unshelve", "-data.kept-original -data/base"},
		"an earlier one had":             {control + ".old; shelve; unshelve", control},
		"it has lost its control file":   {"rm " + control + "; shelve; unshelve", "data/base/1/1"},
		"its marker can't be read": {"shelve; data.kept-original/unfinished.json/x; unshelve",
			"data.kept-original/base ! is a directory"},
		"nothing moves without a note":       {"obstacle data/regent.moving; shelve", "wal/0001 ! regent.moving"},
		"or the WAL's place":                 {"run/pg_wal.link/file; shelve", "wal/0001 ! pg_wal.link"},
		"or the version":                     {"rm data/PG_VERSION; obstacle data/regent.version; shelve", "wal/0001 ! regent.version"},
		"or in among earlier files":          {"wal.kept-original/9; obstacle wal.kept-original.earlier-1 2; shelve", "wal/0001 ! rename"},
		"a note stays until all has moved":   {"note; clear", "data/regent.moving ! interrupted move"},
		"a control file that stays disabled": {control + ".old; rm " + control + "; obstacle " + control + "; scrap new", " ! rename"},
		"a damaged note stops a move":        {noted + "shelve", control + " ! interrupted move"},
		"and the way back":                   {"shelve; " + noted + "unshelve", "data.kept-original/base ! interrupted move"},
		"and a deletion":                     {"shelve; " + noted + "clear", "data.kept-original/base ! interrupted move"},
		"and that of a draft":                {draft + noted + "scrap new", "data.kept-new ! interrupted move"},
		"and a restore":                      {noted + "restore new", control + " ! interrupted move"},
		"but not in what is being deleted":   {"data.kept-x.removed/regent.moving; clear", "-data.kept-x.removed"},

		"a server runs in retained data": {"shelve; work data.kept-original; clear", "data.kept-original/base ! are running"},
		"a file of that name":            {"data.kept-notes; clear", "data.kept-notes"},
		"a place that is in use again": {"w.kept-x/PG_15_1/1; link data/pg_tblspc/2 w.kept-x; link data.kept-x/pg_wal w.kept-x; clear",
			"w.kept-x/PG_15_1/1"},
		"the same after an interruption": {
			"w.kept-x/1; rm data/pg_wal; link data/pg_wal w.kept-x; link data.kept-x.removed/pg_wal w.kept-x; clear", "w.kept-x/1",
		},
		"a place that is not its own": {"version data.kept-x 14; link data.kept-x/pg_tblspc/1 ts; clear", "ts/PG_14_1/5/1 -data.kept-x"},
		"a draft of the same version": {"version data.kept-new 15; link data.kept-new/pg_tblspc/1 ts; mkdir ts/PG_15_2; scrap new",
			oldFile + " ts/PG_15_2"},
		"a draft's link to other WAL": {draft + "w/1; link data.kept-new/pg_wal w; scrap new", "w/1"},
		"empty directories of others": {draft + "mkdir ts/PG_16_1; mkdir wal/PG_17_1; ts.kept-new/1; scrap new",
			"ts/PG_16_1 wal/PG_17_1 ts.kept-new/1"},
		"a draft that still runs": {
			draft + control + ".old; rm " + control + "; wal.kept-new/1; work data.kept-new; scrap new", "wal.kept-new/1 -" + control + " ! running",
		},
		"an old control file":          {draft + control + ".old; scrap new", control + ".old"},
		"no control file":              {draft + "rm " + control + "; scrap new", "-data.kept-new"},
		"a draft without a name":       {"shelve; scrap", "data.kept-original/base ! no generation"},
		"a restore without a name":     {"shelve; restore", "data.kept-original/base ! no generation"},
		"or without binaries":          {"shelve; data.kept-new/1; rm ../bin; restore new", "data.kept-new/1 ! postgres binary"},
		"files that no restore wrote":  {"shelve; wal/9; restore new", "wal.kept-leftovers/*/9"},
		"nor a clone":                  {"shelve; wal/9; mark clone; restore new", "wal.kept-leftovers/*/9"},
		"nor one that was replaced":    {"shelve; wal/9; mark restore; " + control + "; restore new", "wal.kept-leftovers/*/9"},
		"a place that has not moved":   {"w/1; link data.kept-x/pg_wal w; shelve; restore new", "w/1"},
		"another server's, in restore": {"shelve; ts/PG_15_1/9; " + other + "restore new", "ts/PG_15_1/9 ! another server"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newRetainHost(t, fakePostgres(t))
			paths, failure, _ := strings.Cut(c.want, " ! ")
			if err := h.arrange(c.steps); (err == nil) != (failure == "") || err != nil && !strings.Contains(err.Error(), failure) {
				t.Errorf("got the error %v, want %q", err, failure)
			}
			for path := range strings.FieldsSeq(paths) {
				pattern, gone := strings.CutPrefix(path, "-")
				if found, _ := fs.Glob(os.DirFS(h.root), pattern); (len(found) == 0) != gone {
					t.Errorf("want %s in %v", path, slices.Sorted(maps.Keys(treeOf(t, h.root))))
				}
			}
		})
	}
}

func TestAMoveReplacesNoFile(t *testing.T) {
	h := newRetainHost(t, fakePostgres(t))
	h.put("old", "wal/0003")
	h.Files.Before = func() {
		if disk.Exists(h.root + "/wal.kept-original/0001") {
			h.put("other", "wal.kept-original/0003")
		}
	}
	if err := h.Shelve(t.Context(), ""); err == nil || !disk.Exists(h.root+"/wal/0003") {
		t.Errorf("the file that came meanwhile is replaced: %v", err)
	}
}

// A rollback goes ahead only if the retained data is usable.
func TestOnlyWholeRetainedDataIsUsable(t *testing.T) {
	for _, lost := range []string{"nothing", "PG_VERSION", pgmgr.LiveControl, "base"} {
		h := newRetainHost(t, fakePostgres(t))
		h.must(h.arrange("shelve; rm data.kept-original/" + lost))
		if _, usable := h.Shelf(""); usable != (lost == "nothing") {
			t.Errorf("without %s it is usable: %t", lost, usable)
		}
	}
}

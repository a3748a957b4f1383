package servertest

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgtest"
	"github.com/pgregent/regent/pgmgr/upgrade"
)

func resummed(control []byte, at int) []byte {
	binary.NativeEndian.PutUint32(control[at:], crc32.Checksum(control[:at], upgrade.Castagnoli))
	return control
}

// filesOnly is a member whose data is a few files, without a server.
func filesOnly(t *testing.T, parent string) *node {
	t.Helper()
	n := &node{t: t, name: "a", member: withoutKeeper(pgmgr.Config{DataDir: filepath.Join(parent, "data")})}
	n.put("PG_VERSION", "15")
	n.must("link", upgrade.LinkAside(filepath.Join(parent, "space"), n.Config().DataPath("pg_tblspc/9")))
	return n
}

func (n *node) put(path, content string) {
	n.t.Helper()
	path = n.Config().DataPath(path)
	n.must("make a directory", os.MkdirAll(filepath.Dir(path), 0o700))
	n.must("write", os.WriteFile(path, []byte(content), 0o600))
}

func TestMirrorCopiesAgainWhatMayHaveChanged(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	n := filesOnly(t, parent)
	cfg, mirror := n.Config(), pgmgr.Config{DataDir: upgrade.MirrorDir(n.Config(), upgraded)}
	files := map[string]string{"base/1/10": "a", "base/1/11": "bb", "base/1/11_vm": "cccc", "pg_tblspc/9/PG_15_1/1/12.1": "dddddddd"}
	for path := range maps.Keys(files) {
		n.put(path, files[path])
	}
	pass := func(what string, copied int64) {
		t.Helper()
		var g pgmgr.Gauge
		n.must(what, n.MirrorRelations(n.ctx(), upgraded, &g))
		if got := g.Look().Bytes; got != copied {
			t.Errorf("%s: %d bytes were copied, want %d", what, got, copied)
		}
		for path, want := range files {
			if got, _ := os.ReadFile(mirror.DataPath(path)); string(got) != want || disk.SameFile(mirror.DataPath(path), cfg.DataPath(path)) {
				t.Errorf("%s: %s has %q, want a copy of %q", what, path, got, want)
			}
		}
	}
	pass("first", 15)
	pass("unchanged", 0)

	then := disk.Modified(cfg.DataPath("base/1/11"))
	files["base/1/11"] = "xx"
	n.put("base/1/11", "xx")
	n.must("set the time back", os.Chtimes(cfg.DataPath("base/1/11"), then, then))
	pass("same size and time", 2)
	n.must("damage a copy", os.Truncate(mirror.DataPath("base/1/11_vm"), 1))
	pass("damaged copy", 4)

	index := func(change func(*upgrade.MirrorClock), cut int) {
		b, err := os.ReadFile(mirror.DataPath(upgrade.MirrorIndex))
		n.must("read the index", err)
		clock := upgrade.ReadMirrorClock()
		change(&clock)
		head, _ := json.Marshal(clock)
		n.must("write the index",
			os.WriteFile(mirror.DataPath(upgrade.MirrorIndex), append(head, b[bytes.IndexByte(b, '\n'):len(b)-cut]...), 0o600))
	}
	index(func(*upgrade.MirrorClock) {}, 5)
	pass("half a line", 4)
	index(func(c *upgrade.MirrorClock) { c.Boot = "another" }, 0)
	pass("reboot", 15)
	index(func(c *upgrade.MirrorClock) { c.Booted += int64(time.Second) }, 0)
	pass("clock set back", 15)

	for _, path := range []string{"base/1/10", "pg_tblspc/9/PG_15_1/1/12.1"} {
		n.must("remove", os.Remove(cfg.DataPath(path)))
		files[path] = ""
	}
	pass("removed", 0)
	if retainedDirs, err := n.Shelves(); len(retainedDirs) > 0 || err != nil {
		t.Errorf("shelves: %v, %v", retainedDirs, err)
	}
	n.must("remove the data", os.RemoveAll(cfg.DataDir))
	n.must("drop", n.DropMirror(upgraded))
	n.must("drop again", n.DropMirror(upgraded))
	if left, _ := filepath.Glob(parent + "/*"); !slices.Equal(left, []string{parent + "/space"}) {
		t.Errorf("left: %v", left)
	}
}

func TestMirrorGivesUpOnAFullDisk(t *testing.T) {
	t.Parallel()
	dir, fill := pgtest.SmallDisk(t)
	n := filesOnly(t, dir)
	n.put("base/1/10", "content")
	defer fill()()
	n.wantClass("mirror", n.MirrorRelations(n.ctx(), upgraded, &pgmgr.Gauge{}), pgmgr.ErrRefused)
	if disk.Exists(upgrade.MirrorDir(n.Config(), upgraded)) {
		t.Error("the mirror is left")
	}
}

func TestSegmentsMayDifferInEmptyPagesAtTheEndOnly(t *testing.T) {
	t.Parallel()
	const page = 8192
	n := filesOnly(t, t.TempDir())
	n.put("base/1/10", string(bytes.Repeat([]byte{1}, page))+string(make([]byte, page)))
	for name, c := range map[string]struct {
		file              string
		size, used        int64
		segment, lastUsed int
		ok                bool
	}{
		"the primary's is longer":     {"10", 5, 1, 0, 0, true},
		"the primary's is shorter":    {"10", 1, 1, 0, 0, true},
		"a used page is missing":      {"10", 3, 3, 0, 0, false},
		"a used page too many":        {"10", 0, 0, 0, 0, false},
		"short before a used segment": {"10", 5, 1, 0, 1, false},
		"an empty segment is missing": {"10.1", 2, 0, 1, 0, true},
		"a used segment is missing":   {"10.1", 2, 1, 1, 1, false},
		"an empty table is missing":   {"11", 0, 0, 0, 0, false},
	} {
		err := upgrade.Reuse{Kept: n.Config()}.CheckFile(upgrade.SeedEntry{Old: "base/1/" + c.file, Size: c.size * page, Used: c.used * page},
			c.segment, c.lastUsed)
		if (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOnlyCheckpointsAfterTheLastChangeCount(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) i; DELETE FROM t WHERE i < 500")
	table, cfg := a.sql("SELECT pg_relation_filepath('t')"), a.Config()
	stop := func() events.LSN {
		a.stop()
		control, err := a.Control(a.ctx())
		a.must("read the control file", err)
		return control.CheckpointLSN
	}
	describe := func(linked string, want ...events.LSN) upgrade.OldState {
		t.Helper()
		a.must("copy", disk.ReplaceFile(cfg.DataPath(pgmgr.LiveControl), cfg.DataPath(pgmgr.DisabledControl)))
		old, err := a.DescribeOld(a.ctx(), []upgrade.SeedEntry{{Old: linked}})
		if err != nil || !slices.Equal(old.Checkpoints, want) {
			t.Fatalf("checkpoints are %v, %v; want %v", old.Checkpoints, err, want)
		}
		return old
	}
	first := stop()
	a.startPrimary().sql("SELECT count(*) FROM t") // prunes its pages
	second := stop()
	describe("base/1/1", second, first)
	describe(table, second)
	a.wrapped("pg_waldump", "exit 127")
	describe("base/1/1", second)
	a.unwrapped()
	a.startPrimary().sql("CREATE TABLE other ()")
	old := describe("base/1/1", stop())

	mustRun(t, cfg.Tool("pg_checksums"), "--disable", "--no-sync", "-D", cfg.DataDir)
	file, err := pgdata.ReadControlFile(cfg.DataPath(pgmgr.LiveControl), cfg.DataVersion())
	if err != nil || file.Format() == old.Format {
		t.Errorf("data without checksums passes for the same: %v", err)
	}
}

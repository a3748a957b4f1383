package servertest

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgtest"
	"github.com/pgregent/regent/pgmgr/upgrade"
)

const upgraded = "new"

// upgradePair is a primary on its way to another version.
type upgradePair struct {
	*node
	space, next string
}

// beforeUpgrade starts a primary with a tablespace, an unlogged table and large objects. It archives, so that each
// shutdown begins a new WAL segment.
func beforeUpgrade(t *testing.T, from, to int) upgradePair {
	t.Helper()
	bin, data := pgtest.BinDirOf(t, from), pgtest.EmptyDataDir(t)
	mustRun(t, filepath.Join(bin, "initdb"), "-D", data, "-U", "postgres", "-A",
		"trust", "-E", "UTF8", "--locale=C", "--no-sync", "-k", "--wal-segsize=1")
	a := nodeOn(t, "a", data, func(c *pgmgr.Config) {
		c.BinDir, c.Parameters["archive_mode"], c.Parameters["archive_command"] = bin, "on", "true"
	}).startPrimary()
	p := upgradePair{node: a, next: pgtest.BinDirOf(t, to), space: a.withTablespace()}
	a.sql(`CREATE EXTENSION amcheck; CREATE INDEX ON spaced (i) TABLESPACE space;
		CREATE TABLE t (i int PRIMARY KEY, s text); INSERT INTO t SELECT i, repeat(md5(i::text), i % 100) FROM generate_series(1, 2000) i;
		CREATE UNLOGGED TABLE scratch (i int PRIMARY KEY); INSERT INTO scratch VALUES (1);
		CREATE TABLE quiet AS SELECT generate_series(1, 1000) i; CREATE TABLE dropped AS SELECT 1 i;
		SELECT lo_from_bytea(4711, convert_to(repeat('large', 9000), 'UTF8'))`)
	a.sql("VACUUM")
	return p
}

func mustRun(t testing.TB, executable string, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), executable, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", executable, err, out)
	}
}

// standby returns a standby that has its own directories for its tablespace and its WAL.
func (p upgradePair) standby(name string) *node {
	p.t.Helper()
	n := nodeOn(p.t, name, pgtest.EmptyDataDir(p.t), func(c *pgmgr.Config) {
		c.BinDir = p.Config().BinDir
		c.Basebackup = append(c.Basebackup, pgmgr.Option{Name: "waldir", Value: c.RunDir + "/wal"},
			pgmgr.Option{Name: "tablespace-mapping", Value: p.space + "=" + c.RunDir + "/space"})
	})
	n.must("clone", n.Clone(n.ctx(), p.upstream(), pgmgr.CloneOptions{}))
	n.startReplica(p.node).awaitStreaming(p.node)
	return n
}

// stopAll stops the primary, and the standbys when they have replayed all.
func (p upgradePair) stopAll(standbys ...*node) {
	p.t.Helper()
	p.stop()
	end, _, err := p.ShutdownLSN(p.ctx())
	p.must("find the end", err)
	for _, n := range standbys {
		n.eventually("replays the shutdown checkpoint", func() error {
			if n.sql("SELECT pg_last_wal_replay_lsn() >= '"+end.String()+"'") != "t" {
				return errors.New("not yet")
			}
			return nil
		})
		n.stop()
	}
}

// upgrade leaves the new data in the data directory, not started.
func (p upgradePair) upgrade() {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), 4*waitLimit)
	defer cancel()
	o := events.UpgradeOptions{
		BinDir: p.next, Transfer: events.TransferLink, InitDB: []string{"-E", "UTF8", "--locale=C", "-k", "--wal-segsize=1"},
	}
	_, err := p.Upgrade(ctx, upgraded, o, &pgmgr.Gauge{})
	p.must("upgrade", err)
	began := time.Now()
	p.must("write the seed", p.WriteSeed(p.ctx(), upgraded, &pgmgr.Gauge{}))
	p.t.Logf("the seed took %s", time.Since(began))
	p.exchange("", upgraded, p.next)
}

func (n *node) exchange(from, to, bin string) {
	n.t.Helper()
	n.must("shelve", n.Shelve(n.ctx(), from))
	n.must("unshelve", n.Unshelve(to))
	cfg := n.Config()
	cfg.BinDir = bin
	n.must("reconfigure", n.Reconfigure(cfg))
}

func (p upgradePair) options(keep bool) upgrade.ReuseOptions {
	return upgrade.ReuseOptions{To: upgraded, Source: p.upstream(), KeepOld: keep}
}

func (n *node) content() string {
	n.t.Helper()
	return n.sql(`SELECT concat_ws(' ', (SELECT md5(string_agg(t::text, '' ORDER BY i)) FROM t), (SELECT sum(i) FROM spaced),
		(SELECT sum(i) FROM quiet), md5(lo_get(4711)))`)
}

// wantSound promotes a standby and checks its content, its indexes and its pages.
func (n *node) wantSound(want string) {
	n.t.Helper()
	n.promote()
	if got := n.content(); got != want {
		n.t.Errorf("%s has %s, want %s", n.name, got, want)
	}
	if got := n.sql("INSERT INTO scratch VALUES (1); SELECT count(*) FROM scratch"); got != "1" {
		n.t.Errorf("the unlogged table has %s rows", got)
	}
	n.sql(`SELECT bt_index_parent_check(c.oid, true) FROM pg_class c JOIN pg_am a ON a.oid = relam WHERE amname = 'btree' AND relkind = 'i'`)
	n.amcheck()
	n.stop()
	mustRun(n.t, n.Config().Tool("pg_checksums"), "--check", "-D", n.Config().DataDir)
}

// fingerprints are the checksums of all files of some data.
func (n *node) fingerprints(dir string) map[string]uint32 {
	n.t.Helper()
	sums := map[string]uint32{}
	n.must("read the files", upgrade.WalkData(n.ctx(), pgmgr.Config{DataDir: dir}, ".", func(path string, info fs.FileInfo) error {
		if info.IsDir() {
			return nil
		}
		b, err := os.ReadFile(filepath.Join(dir, path))
		sums[path] = crc32.ChecksumIEEE(b)
		return err
	}))
	return sums
}

// wantNothingLeft fails unless only the retained directory has files.
func (n *node) wantNothingLeft() {
	n.t.Helper()
	n.wantNoDirs(n.Config().DataDir+"/*", n.short("wal/*"), n.short("space/*"))
	if _, usable := n.Shelf(""); !usable {
		n.t.Fatal("the old data can't be started")
	}
}

func (n *node) wantNoDirs(more ...string) {
	n.t.Helper()
	for _, pattern := range append(more, n.Config().DataDir+".[sm]*", n.short("wal.[sm]*"), n.short("space.[sm]*")) {
		if found, _ := filepath.Glob(pattern); len(found) > 0 {
			n.t.Fatalf("left behind: %v", found)
		}
	}
}

func (n *node) wantRefusal(o upgrade.ReuseOptions, reason string) {
	n.t.Helper()
	err := n.ReuseFiles(n.ctx(), o, &pgmgr.Gauge{})
	if pgmgr.ClassOf(err) != events.Refused || errors.Is(err, pgmgr.ErrUnavailable) || !strings.Contains(err.Error(), reason) {
		n.t.Fatalf("got %v, want a refusal with %q", err, reason)
	}
	n.wantNoDirs(n.Config().DataDir+"/*", n.short("wal/*"), n.short("space/*"))
}

// altered runs f while a file has changed content, or is missing if change is nil.
func (n *node) altered(path string, change func([]byte) []byte, f func()) {
	n.t.Helper()
	b, err := os.ReadFile(path)
	n.must("read", err)
	if change == nil {
		n.must("remove", os.Remove(path))
	} else {
		n.must("change", os.WriteFile(path, change(append([]byte{}, b...)), 0o600))
	}
	f()
	n.must("put back", os.WriteFile(path, b, 0o600))
}

func TestStandbysReuseTheirFiles(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	standbysReuse(t, 15, 17)
}

func TestStandbysReuseTheirFilesInOtherVersions(t *testing.T) {
	testset.OnlyAll(t)
	for _, v := range [][2]int{{12, 13}, {13, 15}, {15, 18}, {18, 19}} {
		t.Run(fmt.Sprint(v[0], "to", v[1]), func(t *testing.T) { standbysReuse(t, v[0], v[1]) })
	}
}

func standbysReuse(t *testing.T, from, to int) {
	a := beforeUpgrade(t, from, to)
	oldBin := a.Config().BinDir
	b, c, late := a.standby("b"), a.standby("c"), a.standby("late")
	c.must("mirror while it runs", c.MirrorRelations(c.ctx(), upgraded, &pgmgr.Gauge{}))
	late.stop()
	delayed := late.Config()
	delayed.RecoveryConf = map[string]string{"recovery_min_apply_delay": "1h"}
	late.must("reconfigure", late.Reconfigure(delayed))
	late.startReplica(a.node)
	late.eventually("streams", func() error {
		if !late.observe().Streaming {
			return errors.New("not yet")
		}
		return nil
	})
	a.sql("UPDATE t SET s = 'changed' WHERE i % 7 = 0; DROP TABLE dropped; INSERT INTO spaced VALUES (0)")
	oldFile, before := a.sql("SELECT pg_relation_filepath('quiet')"), a.content()
	a.stopAll(b, c)
	late.stop()
	// As after an extension by several pages, which is not replicated to standbys.
	a.must("extend", os.Truncate(a.Config().DataPath(oldFile), disk.Size(a.Config().DataPath(oldFile))+3*8192))
	c.must("mirror", c.MirrorRelations(c.ctx(), upgraded, &pgmgr.Gauge{}))
	copied := disk.Modified(filepath.Join(upgrade.MirrorDir(c.Config(), upgraded), oldFile))
	a.upgrade()
	for _, n := range []*node{b, c, late} {
		n.exchange("", upgraded, a.next)
	}
	kept := c.fingerprints(c.Config().RetainedDir(""))
	b.wantClass("reuse without a primary", b.ReuseFiles(b.ctx(), a.options(false), &pgmgr.Gauge{}), pgmgr.ErrUnavailable)
	a.startPrimary()
	a.sql("UPDATE t SET s = 'new' WHERE i % 5 = 0; CREATE TABLE added TABLESPACE space AS SELECT 1 i; SELECT lo_put(4711, 9, 'x'); CHECKPOINT")

	late.wantRefusal(a.options(false), "has not replayed")
	late.must("copy instead", late.Clone(late.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	late.wantNoDirs(late.Config().DataPath(upgrade.SeedDir))
	a.doubts(b, oldFile)
	a.interruptions(b)

	cfg := c.Config()
	cfg.UseSlots = true
	c.must("reconfigure", c.Reconfigure(cfg))
	newFile := a.sql("SELECT pg_relation_filepath('quiet')")
	for _, n := range []*node{b, c} {
		began := time.Now()
		n.must("reuse", n.ReuseFiles(n.ctx(), a.options(n == c), &pgmgr.Gauge{}))
		t.Logf("%s took %s", n.name, time.Since(began))
		n.wantNoDirs()
		if n == c && !disk.Modified(n.Config().DataPath(newFile)).Equal(copied) {
			t.Error("a file that the mirror had was copied again")
		}
		retainedDir, usable := n.Shelf("")
		if shared := disk.SameFile(filepath.Join(retainedDir, oldFile), n.Config().DataPath(newFile)); shared != (n == b) || usable == shared {
			t.Errorf("%s: files are shared: %t, the old data can be started: %t", n.name, shared, usable)
		}
		if wal, spaces := pgmgr.LinkedWAL(n.Config()), n.OwnTablespaces(); wal != n.short("wal") ||
			len(spaces) != 1 || spaces[0] != n.short("space") {
			t.Errorf("%s has its WAL in %s and its tablespaces in %v", n.name, wal, spaces)
		}
		n.wantClass("start as a primary", n.Start(n.ctx(), pgmgr.StartOptions{Grant: longGrant()}), pgmgr.ErrRefused)
		n.wantVerdict(a.node, events.VerdictFollow)
		n.startReplica(a.node).awaitStreaming(a.node)
		n.must("reuse again", n.ReuseFiles(n.ctx(), a.options(n == c), &pgmgr.Gauge{}))
	}
	a.must("drop the seed", errors.Join(a.DropSeed(), a.DropSeed()))
	a.sql("INSERT INTO quiet SELECT generate_series(1, 2000); DELETE FROM spaced WHERE i % 3 = 0")
	for _, n := range []*node{b, c} {
		n.awaitReplayed(a.node)
		n.wantSound(a.content())
	}
	if !maps.Equal(kept, c.fingerprints(c.Config().RetainedDir(""))) {
		t.Error("the kept data has changed")
	}
	c.exchange(upgraded, "", oldBin)
	c.must("start the old data", c.Start(c.ctx(), pgmgr.StartOptions{Standby: true}))
	c.wantSound(before)
	b.must("remove", b.RemoveDataDir(b.ctx()))
	b.wantRefusal(a.options(false), "seed")
}

// doubts gives a standby whose files could be reused one reason after another to refuse.
func (p upgradePair) doubts(n *node, table string) {
	p.t.Helper()
	o, kept := p.options(false), pgmgr.Config{DataDir: n.Config().RetainedDir("")}
	refused := func(reason string) func() { return func() { n.wantRefusal(o, reason); n.wantNothingLeft() } }
	flip := func(b []byte) []byte { b[len(b)/2]++; return b }
	n.altered(kept.DataPath(table), nil, refused("lacks a file"))
	n.altered(kept.DataPath(table), func(b []byte) []byte { return b[:len(b)-8192] }, refused("and the primary's has"))
	n.altered(kept.DataPath(table), func(b []byte) []byte { return append(b, b...) }, refused("and the primary's has"))
	p.altered(p.Config().DataPath(upgrade.SeedPack), flip, refused("checksum is wrong"))
	p.altered(p.Config().DataPath(upgrade.SeedManifest), flip, refused("list of upgraded files"))
	p.altered(p.Config().DataPath(upgrade.SeedManifest), nil, refused("could not open file"))
	segments, _ := filepath.Glob(p.Config().WALPath("0*"))
	p.altered(segments[0], nil, refused("has removed the WAL"))
	n.wantRefusal(upgrade.ReuseOptions{To: "other", Source: o.Source}, "another upgrade")

	control, err := pgdata.ReadControlFile(kept.DataPath(pgmgr.LiveControl), kept.DataVersion())
	n.must("read the control file", err)
	for at, reason := range map[int]string{
		0: "system identifier", pgdata.ControlStateAt: "not shut down cleanly",
		control.MinRecoveryAt + 4: "didn't write", control.MinRecoveryAt + 8: "didn't write",
	} {
		n.altered(kept.DataPath(pgmgr.LiveControl), func(b []byte) []byte { b[at]++; return resummed(b, control.SumAt) }, refused(reason))
	}
	n.altered(kept.DataPath(pgmgr.LiveControl), nil, func() { n.wantRefusal(o, "used already") })
}

// untilStep is a context that ends when the work has come to a step.
type untilStep struct {
	context.Context
	cancel context.CancelFunc
	gauge  pgmgr.Gauge
	step   string
}

func (c *untilStep) Err() error {
	if h := c.gauge.Look(); strings.HasPrefix(h.Step, c.step) && (c.step != "fetching" || h.Bytes > 0) {
		c.cancel()
	}
	return c.Context.Err()
}

func (c *untilStep) Done() <-chan struct{} {
	_ = c.Err()
	return c.Context.Done()
}

// interruptions interrupts the work at each stage and undoes it. It leaves the last attempt to be completed.
func (p upgradePair) interruptions(n *node) {
	p.t.Helper()
	o := p.options(false)
	n.must("stage the other way", n.Reusing(p.options(true), &pgmgr.Gauge{}).Stage(n.ctx()))
	for _, step := range []string{"comparing", "fetching", "linking", "syncing"} {
		ctx := &untilStep{step: step}
		ctx.Context, ctx.cancel = context.WithCancel(n.ctx())
		n.wantClass("interrupted while "+step, n.ReuseFiles(ctx, o, &ctx.gauge), pgmgr.ErrUnavailable)
		ctx.cancel()
	}
	n.must("abandon", n.AbandonReuse(n.ctx(), o))
	n.wantNothingLeft()

	r := n.Reusing(o, &pgmgr.Gauge{})
	// A kill between the move of the WAL's files and that of its link.
	halfMoved := func() {
		n.must("stage", r.Stage(n.ctx()))
		if disk.Exists(r.Staged.DataPath(pgmgr.LiveControl)) {
			p.t.Fatal("the new data can be started while the old can")
		}
		n.must("disable", os.Rename(r.Kept.DataPath(pgmgr.LiveControl), r.Kept.DataPath(pgmgr.DisabledControl)))
		n.must("move", os.Rename(r.Staged.WALPath("archive_status"), n.short("wal/archive_status")))
	}
	// A failure of the last rename.
	allMoved := func() {
		n.must("stage", r.Stage(n.ctx()))
		n.must("obstruct", os.WriteFile(r.Cfg.DataPath("obstacle"), nil, 0o600))
		if err := r.Publish(); err == nil ||
			!disk.Exists(r.Staged.DataPath(pgmgr.LiveControl)) || disk.Exists(r.Kept.DataPath(pgmgr.LiveControl)) {
			p.t.Fatalf("publish did not get to its last step: %v", err)
		}
		n.must("clear", os.Remove(r.Cfg.DataPath("obstacle")))
	}
	for _, interrupt := range []func(){halfMoved, allMoved} {
		interrupt()
		n.must("abandon", n.AbandonReuse(n.ctx(), o))
		n.wantNothingLeft()
	}
	halfMoved()
}

func TestLinksAreUndoneOnlyBeforeTheFirstStart(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := beforeUpgrade(t, 15, 17)
	oldBin, before := a.Config().BinDir, a.content()
	a.stop()
	a.upgrade()
	wantUndone := func(want bool) {
		t.Helper()
		if got, err := a.UndoLinks(a.ctx(), "", upgraded); got != want || err != nil {
			t.Fatalf("undone: %t, %v; want %t", got, err, want)
		}
	}
	cfg := a.Config()
	a.altered(cfg.DataPath(upgrade.SeedControl), nil, func() { wantUndone(false) })
	a.must("interrupt", os.Rename(cfg.DataPath(pgmgr.LiveControl), cfg.DataPath(pgmgr.DisabledControl)))
	wantUndone(true)
	wantUndone(true)
	a.exchange(upgraded, "", oldBin)
	wantUndone(true)
	if _, usable := a.Shelf(upgraded); usable {
		t.Error("the new data can still be started")
	}
	if got := a.startPrimary().content(); got != before {
		t.Errorf("the old data has %s, want %s", got, before)
	}
	a.stop()

	a.upgrade()
	a.startPrimary()
	_, err := a.UndoLinks(a.ctx(), "", upgraded)
	a.wantClass("undo while it runs", err, pgmgr.ErrRefused)
	a.kill()
	wantUndone(false)
	a.startPrimary().stop()
	wantUndone(false)
	if _, usable := a.Shelf(""); usable {
		t.Error("the old data can be started")
	}
}

func TestATableOfSeveralSegmentsIsReused(t *testing.T) {
	testset.OnlyAll(t)
	a := beforeUpgrade(t, 13, 15)
	b := a.standby("b")
	a.sql("CREATE TABLE big (i int, s text) WITH (fillfactor = 10)") // a page for each row
	for range 14 {
		a.sql("INSERT INTO big SELECT i, repeat('x', 500) FROM generate_series(1, 10000) i")
		b.awaitReplayed(a.node)
	}
	a.stopAll(b)
	a.upgrade()
	b.exchange("", upgraded, a.next)
	a.startPrimary()
	began := time.Now()
	b.must("reuse", b.ReuseFiles(b.ctx(), a.options(false), &pgmgr.Gauge{}))
	b.startReplica(a.node).awaitStreaming(a.node)
	t.Logf("it streams after %s", time.Since(began))
	if second := b.Config().DataPath(b.sql("SELECT pg_relation_filepath('big')") + ".1"); disk.Size(second) == 0 {
		t.Errorf("%s is missing", second)
	}
	if got := b.sql("SELECT count(*) FROM big"); got != "140000" {
		t.Errorf("the table has %s rows", got)
	}
	b.wantSound(a.content())
}

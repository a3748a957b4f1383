package servertest

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// lostOneCommit returns a stopped primary that has lost one commit with rows of 1 kB, and its successor.
func lostOneCommit(t *testing.T, rows string) (a, b *node) {
	t.Helper()
	testset.OnlyAll(t)
	a, b = savingRows(t)
	a.sql("CREATE TABLE s3cret (v text)")
	fork(a, b)
	a.sql("INSERT INTO s3cret SELECT rpad('s3cret', 1000) FROM generate_series(1, " + rows + ")")
	a.stop()
	return a, b
}

// readerThen makes the session that reads the rows run a statement after its last query.
func (n *node) readerThen(statement string) {
	script := filepath.Join(n.Config().RunDir, "statements")
	n.wrapped("postgres", `case "$*" in *--single*) cat >`+script+`
if grep -q ctid `+script+`; then sed -i '$d' `+script+`; sed -i '$d' `+script+`; echo "`+statement+`" >>`+script+`; fi
exec $REAL "$@" <`+script+`;; esac; exec $REAL "$@"`)
}

func TestAMemberRejoinsWhateverHappensToTheReader(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		statement, summary string
		limit              time.Duration
	}{
		"it is killed":            {`COPY (SELECT) TO PROGRAM 'kill -9 $$'`, "signal: killed", waitLimit},
		"it takes too long":       {"SELECT pg_sleep(1000)", "regent.save_lost_rows (10s) has passed", 10 * time.Second},
		"an error quotes a value": {"SELECT v::int FROM public.s3cret", `for type integer: "s3cret`, waitLimit},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := lostOneCommit(t, "100")
			a.with(func(cfg *pgmgr.Config) { cfg.SaveLostRows = c.limit }).readerThen(c.statement)
			g := a.lose(b)
			wantIn(t, summaryOf(t, g), c.summary, "postgres.public.s3cret: any rows beyond the 100 that are saved")
			wantIn(t, g.Loss(), "1 commit, made at", "100 rows saved", "NOT every change")
		})
	}
}

// The disk fills up while the rows are read. The small disk is not for parallel tests.
func TestAMemberRejoinsIfTheRowsFillTheDisk(t *testing.T) {
	testset.OnlyAll(t)
	a, b := lostOneCommit(t, "3000")
	small := a.keepOnSmallDisk()
	a.wrapped("postgres", `case "$*" in *--single*) head -c 30M /dev/zero >`+small+`/filler 2>/dev/null;; esac; exec $REAL "$@"`)
	wantIn(t, summaryOf(t, a.lose(b)), "s3cret: any rows beyond the 0 that are saved", "could not be written")
}

// keepOnSmallDisk leaves no room for a copy of the diverged WAL, and some megabytes for rows.
func (n *node) keepOnSmallDisk() string {
	small, _ := pgtest.SmallDisk(n.t)
	n.must("link", os.Symlink(small, n.Config().DataDir+".given-up"))
	return small
}

// Reading the rows writes WAL. A repeated rewind must still report the same loss, or the leader would see a new one.
func TestARepeatedRewindReportsTheSameLoss(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := lostOneCommit(t, "100")
	reading := filepath.Join(a.Config().RunDir, "reading")
	a.readerThen("COPY (SELECT) TO PROGRAM 'touch " + reading + "; sleep 1000'")
	_ = a.cancelWhen(reading, func(ctx context.Context) error { return a.Rewind(ctx, b.upstream()) })
	first := *a.LastDiverged()
	a.wrapped("pg_rewind", `case "$*" in *--dry-run*) exec $REAL "$@";; esac; echo 'pg_rewind: error: no connection'; exit 1`)
	a.wantClass("rewind", a.Rewind(a.ctx(), b.upstream()), pgmgr.ErrUnavailable)
	second := *a.LastDiverged()
	a.unwrapped()
	g := a.lose(b)
	kept, _, err := pgmgr.KeptWAL(a.Config())
	if err != nil || len(kept) != 1 || kept[0] != g || g != second || g.String() != first.String() ||
		g.Rows.Count != 100 || g.Rows.Unsaved != 0 {
		t.Errorf("reported %#v, then %#v, then %#v; kept %v (%v)", first, second, g, kept, err)
	}
	if n := strings.Count(a.logs.String(), "saving the rows"); n != 2 {
		t.Errorf("the rows were read %d times, and not once more after the interruption", n)
	}
}

func TestCommitsAreCountedWhereNoRowsAreSaved(t *testing.T) {
	t.Parallel()
	for why, change := range map[string]func(*pgmgr.Config){
		"regent.save_lost_rows is 0":         func(c *pgmgr.Config) { c.SaveLostRows = 0 },
		"the cluster is in synchronous mode": func(c *pgmgr.Config) { c.Sync = true },
	} {
		t.Run(why, func(t *testing.T) {
			t.Parallel()
			a, b := lostOneCommit(t, "1")
			g := a.with(change).lose(b)
			wantIn(t, g.Loss(), "1 commit, made at", why)
			if disk.Exists(filepath.Join(g.Folder, "rows")) {
				t.Error("rows were saved")
			}
		})
	}
}

// The reader must not wait for the synchronous standby that its configuration names.
func TestAcknowledgedRowsAreSavedInSynchronousMode(t *testing.T) {
	t.Parallel()
	for name, commit := range map[string]string{"forced": "on", "local commits": "LOCAL"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := lostOneCommit(t, "1")
			a.appendTo(a.Config().DataPath(pgmgr.AutoConf), "synchronous_standby_names = b\nsynchronous_commit = "+commit+"\n")
			a = a.with(func(c *pgmgr.Config) { c.Sync = true })
			rewind := a.Rewind
			if name == "forced" {
				rewind = a.RewindAcknowledged
			}
			g := a.loseBy(rewind, b)
			wantIn(t, g.Loss(), "1 row saved")
			if g.LocalCommit != (commit != "on") {
				t.Errorf("%#v", g)
			}
		})
	}
}

// The member was promoted twice, so its commits are on two timelines, and the fork is on a third.
func TestCommitsAreCountedAcrossTimelines(t *testing.T) {
	t.Parallel()
	testset.OnlyAll(t)
	b := newNode(t, "b").startPrimary()
	b.insert(1)
	a := replicaOf(t, "a", b).with(func(c *pgmgr.Config) { c.SaveLostRows = waitLimit })
	for range 2 {
		a.detach()
		a.promote()
		a.sql("INSERT INTO t VALUES (7); SELECT pg_switch_wal()")
		a.sql("INSERT INTO t VALUES (8)")
		a.stop()
		a.must("start as a standby", a.Start(a.ctx(), pgmgr.StartOptions{Standby: true}))
	}
	a.stop()
	b.insert(1)
	if g := a.lose(b); g.Commits.Count != 4 || g.Rows.Count != 4 {
		t.Errorf("lost %s", g.Loss())
	}
}

func TestUncountedCommitsAreNotReportedAsNone(t *testing.T) {
	t.Parallel()
	testset.OnlyAll(t)
	a, b := savingRows(t)
	fork(a, b)
	a.sql("BEGIN; CREATE TABLE never (); ROLLBACK")
	a.sql("SELECT pg_switch_wal()")
	a.stop()
	d := a.wantVerdict(b, events.VerdictRewind)
	count := func(d events.Divergence) events.GivenUp {
		a.must("forget", os.RemoveAll(a.Config().DataDir+".given-up"))
		a.KeepDiverged(a.ctx(), d, nil)
		return *a.LastDiverged()
	}
	wantIn(t, count(d).Loss(), "no committed transaction")
	unsure := d
	unsure.ForkUnsure = true
	wantIn(t, count(unsure).Loss(), "is not known")

	segment := a.damageWAL(d)
	wantIn(t, count(d).Loss(), "is not known")
	a.must("remove the WAL", os.Remove(segment))
	wantIn(t, count(d).Loss(), "is not known")
}

// Damage in the last segment looks like the end of the WAL. The control file shows that there was more.
func TestADamagedEndOfWALIsNotReportedAsNoCommit(t *testing.T) {
	t.Parallel()
	testset.OnlyAll(t)
	a, b := savingRows(t)
	c := replicaOf(t, "c", a)
	fork(a, b)
	a.insert(100)
	c.awaitReplayed(a)
	c.sql("SELECT count(*) FROM t; CHECKPOINT")
	c.stop()
	a.stop()
	for _, n := range []*node{a, c} {
		n.damageWAL(n.wantVerdict(b, events.VerdictRewind))
		n.must("reinitialize", n.Clone(n.ctx(), b.upstream(), pgmgr.CloneOptions{Replace: true}))
		wantIn(t, n.observe().Data.GivenUp.Loss(), "is not known")
	}
}

// damageWAL overwrites some records soon after the fork, and returns their segment.
func (n *node) damageWAL(d events.Divergence) string {
	n.t.Helper()
	c, err := n.Control(n.ctx())
	n.must("read the control file", err)
	segment := n.Config().WALPath(c.WALFile(d.LocalTimeline, d.ForkLSN))
	f, err := os.OpenFile(segment, os.O_WRONLY, 0)
	n.must("open the WAL", err)
	_, err = f.WriteAt(make([]byte, 400), int64(d.ForkLSN)%int64(c.WALSegmentSize)+400)
	n.must("damage the WAL", errors.Join(err, f.Close()))
	return segment
}

// The reader fills a segment and writes checkpoints. The rewind then fails, so what the reader has left can be seen.
func TestTheReaderArchivesAndRemovesNoWAL(t *testing.T) {
	t.Parallel()
	testset.OnlyAll(t)
	a := newNode(t, "a").with(func(c *pgmgr.Config) { c.SaveLostRows = waitLimit })
	a.param("archive_mode", "on")
	a.param("archive_command", "true")
	a.param("wal_keep_size", "0")
	b := replicaOf(t, "b", a.startPrimary())
	fork(a, b)
	a.insert(1)
	a.kill()
	files := func(pattern string) []string {
		names, err := filepath.Glob(a.Config().WALPath(pattern))
		a.must("list the WAL", err)
		return names
	}
	a.must("recover", a.RecoverAlone(a.ctx()))
	before := files("0*")
	a.readerThen("ROLLBACK; SELECT pg_switch_wal(); CHECKPOINT; SELECT pg_switch_wal(); CHECKPOINT")
	rewind := a.Config().Tool("pg_rewind")
	real, err := os.Readlink(rewind)
	a.must("find pg_rewind", errors.Join(err, os.Remove(rewind)))
	a.must("make pg_rewind fail", os.WriteFile(rewind,
		[]byte("#!/bin/sh\n[ $1 = --dry-run ] && exec "+real+" \"$@\"\necho 'pg_rewind: error: no connection'; exit 1\n"), 0o700))
	a.wantClass("rewind", a.Rewind(a.ctx(), b.upstream()), pgmgr.ErrUnavailable)
	after := files("0*")
	if len(after) < len(before)+2 || !slices.Equal(after[:len(before)], before) || len(files("archive_status/*.ready")) > 0 {
		t.Errorf("pg_wal had %v, and has %v, of which %v wait for the archive", before, after, files("archive_status/*.ready"))
	}
	a.unwrapped()
	a.lose(b)
}

func TestRowsWhoseWALIsGoneAreReportedAsMissing(t *testing.T) {
	t.Parallel()
	testset.OnlyAll(t)
	a, b := savingRows(t)
	a.sql("CREATE TABLE s3cret (v text)")
	open, err := a.session()
	a.must("connect", err)
	defer pgmgr.HangUp(open)
	_, err = open.Exec(a.ctx(), "BEGIN; INSERT INTO s3cret VALUES ('early')").ReadAll()
	a.must("begin", err)
	segment := a.sql("SELECT pg_walfile_name(pg_switch_wal())")
	a.sql("CHECKPOINT")
	fork(a, b)
	_, err = open.Exec(a.ctx(), "INSERT INTO s3cret VALUES ('late'); COMMIT").ReadAll()
	a.must("commit", err)
	a.stop()
	a.must("remove the WAL", os.Remove(a.Config().WALPath(segment)))
	g := a.lose(b)
	wantIn(t, g.Loss(), "1 row saved", "NOT every change")
	wantIn(t, summaryOf(t, g), "long before the fork: segment "+segment+" is gone")
}

// The new primary fails while a standby reads its rows. The next one has all of that standby's WAL, but not what the reader wrote.
func TestAStandbyThatHasReadItsRowsNeverFollows(t *testing.T) {
	t.Parallel()
	testset.OnlyAll(t)
	a, b := savingRows(t)
	c := replicaOf(t, "c", a).with(func(c *pgmgr.Config) { c.SaveLostRows = waitLimit })
	fork(a, b)
	a.insert(1)
	c.awaitReplayed(a)
	c.stop()
	a.insert(50_000)
	reading := filepath.Join(c.Config().RunDir, "reading")
	c.readerThen("COPY (SELECT) TO PROGRAM 'touch " + reading + "; sleep 1000'")
	_ = c.cancelWhen(reading, func(ctx context.Context) error { return c.Rewind(ctx, b.upstream()) })
	c.unwrapped()
	if !disk.Exists(c.Config().DataPath(pgmgr.StandbySignal)) {
		t.Error("pg_ctl would start a second primary")
	}
	a.stop()
	a.must("start as a standby", a.Start(a.ctx(), pgmgr.StartOptions{Standby: true}))
	a.promote()
	c.wantVerdict(a.checkpointed(), events.VerdictClone)
	c.wantClass("rewind", c.Rewind(c.ctx(), a.upstream()), pgmgr.ErrUnusable)
	c.must("reinitialize", c.Clone(c.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}))
	c.rejoin(a)
}

func TestASecondFailoverDoesNotHideLostCommits(t *testing.T) {
	t.Parallel()
	a, b := lostOneCommit(t, "1")
	a.lose(b)
	b.stop()
	a.detach()
	a.promote()
	b.rejoin(a.checkpointed())
	fork(a, b)
	a.stop()
	g := a.lose(b)
	wantIn(t, g.Loss(), "no committed transaction", "earlier rejoins lost 1 commit")
	a.RecallDiverged()
	if *a.LastDiverged() != g {
		t.Errorf("the next agent reports %s", a.LastDiverged().Loss())
	}
	a.must("acknowledge", a.AcknowledgeGivenUp())
	if marks, _ := filepath.Glob(a.Config().DataDir + ".given-up/*/acknowledged"); len(marks) != 2 {
		t.Errorf("acknowledged are only %v", marks)
	}
}

// The reading may be what ends the agent, as by the memory that it takes.
func TestRowsAreGivenUpAfterTwoAgentsDiedReadingThem(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := lostOneCommit(t, "1")
	reading, left := filepath.Join(a.Config().RunDir, "reading"), filepath.Join(a.Config().RunDir, "left")
	copies := a.Config().DataDir + ".given-up"
	a.readerThen("COPY (SELECT) TO PROGRAM 'cp -a " + copies + " " + left + "; touch " + reading + "; sleep 1000'")
	for range 2 {
		_ = a.cancelWhen(reading, func(ctx context.Context) error { return a.Rewind(ctx, b.upstream()) })
		a.must("put back what a killed agent leaves", errors.Join(os.RemoveAll(copies), os.Rename(left, copies), os.Remove(reading)))
	}
	a.unwrapped()
	wantIn(t, a.lose(b).Loss(), "1 commit, made at", "no rows were saved: the agent died twice")
}

// Both can follow, but only the member's own data shows that nothing was lost.
func TestARolledBackPrimaryIsToldFromAnIntactOne(t *testing.T) {
	t.Parallel()
	testset.OnlyAll(t)
	a, b := savingRows(t)
	data := a.Config().DataDir
	a.insert(1)
	a.kill()
	a.shell("cp -a " + data + " " + data + ".snapshot")
	a.startPrimary().insert(1)
	b.awaitReplayed(a)
	a.kill()
	b.detach()
	b.promote()
	for _, rolledBack := range []bool{false, true} {
		for _, running := range []bool{false, true} {
			if running {
				a.must("start as a standby", a.Start(a.ctx(), pgmgr.StartOptions{Standby: true}))
			}
			if d := a.wantVerdict(b, events.VerdictFollow); d.Behind != rolledBack {
				t.Errorf("rolled back: %t, running: %t: %+v", rolledBack, running, d)
			}
		}
		a.stop()
		if !rolledBack {
			a.shell("rm -r " + data + " && mv " + data + ".snapshot " + data)
		}
	}
}

package servertest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// checkpointed runs the first checkpoint after a promotion.
func (n *node) checkpointed() *node {
	n.t.Helper()
	n.must("checkpoint", n.Checkpoint(n.ctx()))
	return n
}

// rejoin starts a node as a replica and waits until it streams: the only proof
// that a verdict or a rewind was right.
func (n *node) rejoin(of *node) {
	n.t.Helper()
	n.startReplica(of)
	of.insert(1)
	n.awaitStreaming(of)
	if st := n.observe(); st.Timeline != of.observe().Timeline {
		n.t.Errorf("%s is on timeline %d after rejoining", n.name, st.Timeline)
	}
}

func TestCleanlyStoppedPrimaryFollowsItsSuccessor(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	a.insert(100)
	a.stop()
	end, _, err := a.ShutdownLSN(a.ctx())
	a.must("find the end", err)
	control, err := a.Control(a.ctx())
	a.must("read the control file", err)
	checkpoint := control.CheckpointLSN
	b.eventually("has the shutdown checkpoint", func() error {
		if pgmgr.FlushedLSN(b.observe()) < end {
			return pgmgr.ErrNoRecord
		}
		return nil
	})
	b.promote()
	b.insert(10)
	d := a.wantVerdict(b, events.VerdictFollow)
	if d.ForkLSN != end || d.LocalLSN != checkpoint || d.LocalTimeline != 1 || d.UpstreamTimeline != 2 {
		t.Errorf("divergence %+v; the WAL ends at %s, its checkpoint is at %s", d, end, checkpoint)
	}
	a.rejoin(b)
	a.wantVerdict(b, events.VerdictFollow)
}

func TestCrashedPrimaryWithoutExtraWALFollows(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	a.insert(100)
	b.awaitReplayed(a)
	a.kill()
	b.promote()
	a.wantVerdict(b, events.VerdictFollow)
	a.rejoin(b)
}

func TestCrashedPrimaryWithExtraWALIsRewound(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	diverge(t, a, b)
	a.kill()
	b.promote()
	a.wantVerdict(b, events.VerdictWait)
	a.wantClass("rewind before the upstream's checkpoint", a.Rewind(a.ctx(), b.upstream()), pgmgr.ErrUnavailable)
	b.checkpointed()
	a.wantVerdict(b, events.VerdictRewind)
	a.must("rewind", a.Rewind(a.ctx(), b.upstream()))
	a.wantVerdict(b, events.VerdictFollow)
	a.must("rewind again", a.Rewind(a.ctx(), b.upstream()))
	a.wantClass("start a rewound directory as a primary", a.Start(a.ctx(), pgmgr.StartOptions{Grant: longGrant()}), pgmgr.ErrRefused)
	a.rejoin(b)
	if got := a.sql("SELECT count(*) FROM t WHERE i = -1"); got != "0" {
		t.Errorf("%s of the lost rows are still here", got)
	}
}

// diverge commits on a what b never gets.
func diverge(t testing.TB, a, b *node) {
	t.Helper()
	a.insert(100)
	b.awaitReplayed(a)
	b.detach()
	a.sql("INSERT INTO t SELECT -1 FROM generate_series(1, 100)")
}

// A primary preallocates segments. pg_waldump takes the segment size from the first file in the directory, and a
// preallocated one holds only zeros.
func TestSegmentsOfZerosDoNotHideWAL(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	diverge(t, a, b)
	a.kill()
	c, err := a.Control(a.ctx())
	a.must("read the control file", err)
	for i := range 40 {
		name := c.WALFile(c.CheckpointTL, c.CheckpointLSN+events.LSN(int64(i+1)*int64(c.WALSegmentSize)))
		path := filepath.Join(a.Config().DataDir, "pg_wal", name)
		if disk.Exists(path) {
			continue
		}
		a.must("prepare a segment", os.WriteFile(path, nil, 0o600))
		a.must("prepare a segment", os.Truncate(path, int64(c.WALSegmentSize)))
	}
	b.promote()
	b.checkpointed()
	a.wantVerdict(b, events.VerdictRewind)
	past := c.CheckpointLSN + events.LSN(30*int64(c.WALSegmentSize))
	if r, err := a.WALRecordAt(a.ctx(), c, c.CheckpointTL, past); !errors.Is(err, pgmgr.ErrNoRecord) {
		t.Errorf("record in a segment of zeros: %+v, %v", r, err)
	}
}

func TestCleanlyStoppedPrimaryWithExtraWALIsRewound(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	diverge(t, a, b)
	a.stop()
	b.promote()
	b.checkpointed()
	a.wantVerdict(b, events.VerdictRewind)
	a.must("rewind", a.Rewind(a.ctx(), b.upstream()))
	a.rejoin(b)
}

func TestReplicaAheadOfTheNewPrimaryIsRewound(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b, c := replicaOf(t, "b", a), replicaOf(t, "c", a)
	diverge(t, a, b)
	c.awaitReplayed(a)
	a.kill()
	b.promote()
	b.checkpointed()
	up := b.upstream()
	running := c.wantVerdict(b, events.VerdictRewind)
	if running.LocalLSN <= running.ForkLSN {
		t.Errorf("running: %+v", running)
	}
	c.must("follow", c.repoint(c.ctx(), &up, false))
	c.kill() // in archive recovery: the control file knows less than pg_wal
	c.wantVerdict(b, events.VerdictRewind)
	c.must("rewind", c.Rewind(c.ctx(), b.upstream()))
	c.rejoin(b)
}

func TestUpstreamOnTheSameTimelineIsFollowed(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	b.wantVerdict(a, events.VerdictFollow)
	b.stop()
	b.wantVerdict(a, events.VerdictFollow)
	b.startReplica(a)
	b.kill()
	d := b.wantVerdict(a, events.VerdictFollow)
	if d.LocalTimeline != 1 || d.UpstreamTimeline != 1 {
		t.Errorf("divergence %+v", d)
	}
	b.rejoin(a)
}

func TestUpstreamInRecoveryCannotBeJudged(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	a.stop()
	a.wantVerdict(b, events.VerdictWait)
}

func TestAnotherClusterIsBroken(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := emptyNode(t, "b")
	b.must("bootstrap", b.Bootstrap(b.ctx()))
	b.startPrimary().stop()
	_, err := b.Judge(b.ctx(), a.upstream())
	b.wantClass("judge against another cluster", err, pgmgr.ErrBroken)
	b.wantClass("rewind to another cluster", b.Rewind(b.ctx(), a.upstream()), pgmgr.ErrBroken)
	b.wantClass("clone over another cluster", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}), pgmgr.ErrBroken)
	if st := b.observe(); st.Data.Content != events.DataCluster {
		t.Errorf("the directory was touched: %+v", st.Data)
	}
}

func TestUnreachableUpstreamIsUnavailable(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	b.stop()
	a.kill()
	_, err := b.Judge(b.ctx(), a.upstream())
	b.wantClass("judge", err, pgmgr.ErrUnavailable)
	b.wantClass("rewind", b.Rewind(b.ctx(), a.upstream()), pgmgr.ErrUnavailable)
	b.wantClass("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}), pgmgr.ErrUnavailable)
	if st := b.observe(); st.Data.Content != events.DataCluster {
		t.Errorf("the directory was touched: %+v", st.Data)
	}
}

// rogue promotes a replica without its agent, and stops it before its first checkpoint on the new timeline (S23).
func rogue(t *testing.T, a, b *node) {
	t.Helper()
	a.insert(10)
	b.awaitReplayed(a)
	// The checkpointer would make the checkpoint that mustn't be there.
	checkpointer, err := strconv.Atoi(b.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"))
	b.must("find the checkpointer", err)
	b.must("stop the checkpointer", syscall.Kill(checkpointer, syscall.SIGSTOP))
	b.sql("SELECT pg_promote(false)")
	b.eventually("is promoted", func() error {
		if got, err := b.trySQL("SELECT pg_is_in_recovery()"); err != nil || got != "f" {
			return pgmgr.ErrNoRow
		}
		return nil
	})
	b.sql("INSERT INTO t SELECT -1 FROM generate_series(1, 10)")
	b.kill()
	c, err := b.Control(b.ctx())
	b.must("read control data", err)
	if c.CheckpointTL != 1 || c.Timeline() != 2 {
		t.Fatalf("the scene isn't set: control data %+v", c)
	}
}

func TestPromotedBehindOurBackIsRewound(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	rogue(t, a, b)
	a.insert(10)
	d := b.wantVerdict(a, events.VerdictRewind)
	if d.LocalTimeline != 2 || d.UpstreamTimeline != 1 {
		t.Errorf("divergence %+v", d)
	}
	b.must("rewind", b.Rewind(b.ctx(), a.upstream()))
	b.rejoin(a)
	if got := b.sql("SELECT count(*) FROM t WHERE i = -1"); got != "0" {
		t.Errorf("%s rows of the wrong timeline are still here", got)
	}
}

func TestPromotedBehindOurBackAndStartedAgainIsRewound(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	rogue(t, a, b)
	// Started as a replica it loops for ever, and stopped cleanly it fools pg_rewind.
	b.startReplica(a)
	b.wantVerdict(a, events.VerdictRewind)
	b.stop()
	if c, err := b.Control(b.ctx()); err != nil || !c.Clean() || c.CheckpointTL != 1 {
		t.Fatalf("the scene isn't set: %+v, %v", c, err)
	}
	b.wantVerdict(a, events.VerdictRewind)
	b.must("rewind", b.Rewind(b.ctx(), a.upstream()))
	b.rejoin(a)
}

func TestSameTimelineNumberOfAnotherPromotionNeedsAClone(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b, c := replicaOf(t, "b", a), replicaOf(t, "c", a)
	rogue(t, a, b)
	a.insert(50)
	c.awaitReplayed(a)
	a.stop()
	c.promote()
	c.checkpointed()
	d := b.wantVerdict(c, events.VerdictClone)
	if d.LocalTimeline != 2 || d.UpstreamTimeline != 2 {
		t.Errorf("divergence %+v", d)
	}
	b.wantTimelineCollision(c, true)
	// Both are on timeline 2: pg_rewind sees nothing to do, and must not be believed.
	b.wantClass("rewind", b.Rewind(b.ctx(), c.upstream()), pgmgr.ErrRefused)
	b.must("clone", b.Clone(b.ctx(), c.upstream(), pgmgr.CloneOptions{Replace: true}))
	b.rejoin(c)
	b.wantTimelineCollision(c, false)
}

func (n *node) wantTimelineCollision(of *node, want bool) {
	n.t.Helper()
	if why, err := n.Namesake(n.ctx(), 2, of.upstream()); err != nil || (why != "") != want {
		n.t.Errorf("timeline 2 is another than the upstream's: %q, %v; want %v", why, err, want)
	}
}

// b takes over after a clean switchover, and dies before its first checkpoint and before any member has learned of its
// timeline. a takes over again where it had stopped. Its new timeline has exactly b's number and b's history.
func TestTimelinesOfOneNumberThatBeganAtOnePlaceAreToldApart(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	a.insert(100)
	b.awaitReplayed(a)
	a.stop()
	end, _, err := a.ShutdownLSN(a.ctx())
	a.must("find the end", err)
	b.eventually("has the shutdown checkpoint", func() error {
		if pgmgr.FlushedLSN(b.observe()) < end {
			return pgmgr.ErrNoRecord
		}
		return nil
	})
	checkpointer, err := strconv.Atoi(b.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"))
	b.must("find the checkpointer", err)
	b.must("hold the checkpoint back", syscall.Kill(checkpointer, syscall.SIGSTOP))
	first := b.promote()
	b.insert(10)
	b.kill()

	a.startReplica(b)
	if second := a.promote(); second != first {
		t.Fatalf("a took timeline %d, b had %d: there is nothing to tell apart", second, first)
	}
	a.insert(1000)
	a.checkpointed()
	d := b.wantVerdict(a, events.VerdictClone)
	if d.LocalTimeline != d.UpstreamTimeline || d.LocalLSN >= a.observe().Position {
		t.Errorf("divergence %+v: only the WAL's content was to tell", d)
	}
	b.wantTimelineCollision(a, true)
	b.wantClass("rewind", b.Rewind(b.ctx(), a.upstream()), pgmgr.ErrRefused)
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}))
	b.rejoin(a)
	b.wantVerdict(a, events.VerdictFollow)
	b.wantTimelineCollision(a, false)
}

// halfReceive simulates a walreceiver that learns of a new timeline and is cut off in the middle of its first segment.
// It leaves the history file, and a segment that ends in zeros.
func (n *node) halfReceive(tl events.Timeline) {
	n.t.Helper()
	fork, err := events.ParseLSN(n.sql("SELECT pg_last_wal_replay_lsn()"))
	n.must("parse the position", err)
	c, err := n.Control(n.ctx())
	n.must("read the control file", err)
	wal := filepath.Join(n.Config().DataDir, "pg_wal")
	content, err := os.ReadFile(filepath.Join(wal, c.WALFile(tl-1, fork)))
	n.must("read the parent's segment", err)
	for i := 8192; i < len(content); i++ {
		content[i] = 0
	}
	n.must("write the segment", os.WriteFile(filepath.Join(wal, c.WALFile(tl, fork)), content, 0o600))
	history := fmt.Sprintf("%d\t%s\tno recovery target specified\n", tl-1, fork)
	n.must("write the history", os.WriteFile(filepath.Join(wal, pgdata.HistoryFile(tl)), []byte(history), 0o600))
}

func TestHalfReceivedTimelineDoesNotKeepAStandbyFromPromotionAndFollowing(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b, c := replicaOf(t, "b", a), replicaOf(t, "c", a)
	a.insert(1000)
	b.awaitReplayed(a)
	c.awaitReplayed(a)
	a.stop()
	for _, n := range []*node{b, c} {
		n.detach()
		n.halfReceive(2)
	}
	c.stop()
	// PostgreSQL checks for new timelines every wal_retrieve_retry_interval. If b is promoted before that, it makes
	// timeline 3 a child of 1, and c, which has seen timeline 2, cannot follow. The history file must then be set aside
	// (TestHistoryFileOfAPromotionThatCameToNothingIsSetAside).
	b.awaitTarget(2)
	if tl := b.promote(); tl != 3 {
		t.Errorf("b promoted to timeline %d; 2 has been somebody's", tl)
	}
	b.insert(10)
	b.checkpointed()

	// c heard of timeline 2 as well, and was down since.
	c.wantVerdict(b, events.VerdictFollow)
	c.rejoin(b)
}

// awaitTarget waits until the standby has seen the history file of a timeline, and would
// promote to a child of that.
func (n *node) awaitTarget(tl events.Timeline) {
	n.t.Helper()
	said := fmt.Sprintf("new target timeline is %d", tl)
	n.eventually("says: "+said, func() error {
		log, err := os.ReadFile(n.Config().LogFile())
		if err == nil && !strings.Contains(string(log), said) {
			err = errors.New("not yet")
		}
		return err
	})
}

func TestTwoPrimariesOnOneTimelineAreToldApartByTheirWAL(t *testing.T) {
	t.Parallel()
	a, b := newNode(t, "a"), newNode(t, "b") // copies of one cluster
	a.startPrimary()
	a.insert(10)
	b.wantVerdict(a, events.VerdictFollow) // an old copy of a

	b.startPrimary()
	b.insert(5)
	b.stop()
	a.insert(1000)
	d := b.judge(a)
	if d.Verdict != events.VerdictClone {
		t.Fatalf("verdict %+v, want clone", d)
	}
	b.wantClass("rewind", b.Rewind(b.ctx(), a.upstream()), pgmgr.ErrRefused)
}

func TestHistoryFileOfAPromotionThatCameToNothingIsSetAside(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	b.stop()
	otherTimeline := filepath.Join(b.Config().DataDir, "pg_wal", "00000002.history")
	b.must("write a history file", os.WriteFile(otherTimeline, []byte("1\t0/1000000\tno recovery target specified\n"), 0o600))
	b.wantVerdict(a, events.VerdictRewind)
	b.must("rewind", b.Rewind(b.ctx(), a.upstream()))
	if disk.Exists(otherTimeline) {
		t.Error("the history file is still in recovery's sight")
	}
	b.wantVerdict(a, events.VerdictFollow)
	b.rejoin(a)
}

func TestDivergedWithoutRewindNeedsAClone(t *testing.T) {
	t.Parallel()
	a, b := crashedWithExtraWAL(t)
	cfg := a.Config()
	cfg.UsePgRewind = false
	a.must("reconfigure", a.Reconfigure(cfg))
	a.wantVerdict(b, events.VerdictClone)
	a.wantClass("rewind", a.Rewind(a.ctx(), b.upstream()), pgmgr.ErrRefused)
	a.wantClass("clone without being told to", a.Clone(a.ctx(), b.upstream(), pgmgr.CloneOptions{}), pgmgr.ErrRefused)
	a.must("clone", a.Clone(a.ctx(), b.upstream(), pgmgr.CloneOptions{Replace: true}))
	a.rejoin(b)
}

func TestShutdownLSNIsWhatAStandbyFlushes(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	for i, filler := range []int{0, 37, 211, 1801, 4003} {
		a.sql("SELECT pg_logical_emit_message(false, 'x', repeat('y', " + strconv.Itoa(filler) + "))")
		if i == 3 {
			a.sql("SELECT pg_switch_wal()") // the checkpoint comes right behind a long page header
		}
		_, _, err := a.ShutdownLSN(a.ctx())
		a.wantClass("end of a running server", err, pgmgr.ErrRefused)
		a.must("stop", a.Stop(a.ctx(), pgmgr.StopOptions{Mode: keeper.StopFast}))
		end, idle, err := a.ShutdownLSN(a.ctx())
		a.must("find the end", err)
		var got events.LSN
		deadline := time.Now().Add(waitLimit)
		for got < end && time.Now().Before(deadline) {
			got = pgmgr.FlushedLSN(b.observe())
		}
		if got != end || idle >= end {
			t.Fatalf("round %d: WAL ends at %s (idle from %s on), the standby flushed %s", i, end, idle, got)
		}
		a.startPrimary()
		b.awaitStreaming(a)
	}
}

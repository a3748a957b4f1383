package servertest

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

// wantObstacle fails unless the rewind fails, and leaves nothing that would have the data replaced.
func (n *node) wantObstacle(what string, of *node) {
	n.t.Helper()
	if err := n.Rewind(n.ctx(), of.upstream()); err == nil || errors.Is(err, pgmgr.ErrUnusable) {
		n.t.Fatalf("%s: got %v, want a failure that doesn't blame the data", what, err)
	}
	n.wantVerdict(of, events.VerdictRewind)
}

func TestObstaclesToARewindAreNotBlamedOnTheData(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := crashedWithExtraWAL(t)
	shell := exec.CommandContext(t.Context(), "sleep", "1000")
	shell.Dir = a.Config().DataDir
	a.must("leave a shell in the data directory", shell.Start())
	t.Cleanup(func() { _ = shell.Wait() })

	a.wrapped("postgres", `[ "$1" = --single ] || exec $REAL "$@"; echo 'PANIC:  could not write to file: No space left on device'; exit 1`)
	a.wantObstacle("a full disk", b)
	a.wrapped("pg_rewind", `case "$*" in *--dry-run*) exec $REAL "$@";; esac; exec $REAL "$@" --source-server="host=$PWD/none"`)
	a.wantObstacle("the source restarts after the dry run", b)
	a.unwrapped()
	b.sql("CREATE ROLE rewinder LOGIN")
	a.with(func(c *pgmgr.Config) { c.Rewind.Username = "rewinder" })
	a.wantObstacle("missing grants", b)
	b.sql("ALTER ROLE rewinder SUPERUSER")
	a.must("rewind", a.Rewind(a.ctx(), b.upstream()))
	a.rejoin(b)
}

func TestFollowingNeedsOnlyTheReplicationLogin(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := emptyNode(t, "b")
	for _, n := range []*node{a, b} {
		n.with(func(c *pgmgr.Config) { c.UsePgRewind, c.Superuser.Password = false, "secret" })
		n.rules("local all all trust", "host replication all 127.0.0.1/32 trust")
	}
	a.must("configure", first(a.Configure(a.ctx())))
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.rejoin(a)
	for range 2 {
		a.stop()
		b.promote()
		a.wantVerdict(b, events.VerdictFollow)
		a.rejoin(b)
		a, b = b, a
	}
	// After a reboot, neither the control file, a walreceiver nor a local replication login tells the new timeline.
	b.kill()
	b.must("start alone", b.Start(b.ctx(), pgmgr.StartOptions{Standby: true}))
	b.eventually("replays the new timeline", func() error {
		if got, err := b.trySQL("SELECT count(*) FROM t"); got != "3" {
			return errors.Join(err, errors.New(got))
		}
		return nil
	})
	if c, err := b.Control(b.ctx()); err != nil || c.Timeline() != 2 {
		t.Fatalf("the scene isn't set: %+v, %v", c, err)
	}
	if d := b.wantVerdict(a, events.VerdictFollow); d.LocalTimeline != 3 {
		t.Errorf("divergence %+v", d)
	}
	if tl := b.observe().Timeline; tl != 3 {
		t.Errorf("observed on timeline %d", tl)
	}
}

func TestAStandbysRetriesCanBeSlowedAndResumed(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a")
	a.must("start", a.Start(a.ctx(), pgmgr.StartOptions{Standby: true}))
	for _, slow := range []bool{true, true, false} {
		a.must("set the pace", a.SlowRetries(slow))
		if got := a.settingIn(a.Config().DataDir, pgmgr.GUCRetryInterval); (got == "5000") != slow {
			t.Errorf("slow: %t, and the interval is %s ms", slow, got)
		}
	}
}

func TestAColdCopyFollowsAfterASwitchover(t *testing.T) {
	t.Parallel()
	a, cold, used := newNode(t, "a").startPrimary(), newNode(t, "cold"), newNode(t, "used").startPrimary()
	used.insert(1)
	used.stop()
	a.insert(10000)
	a.stop()
	a.must("start as a standby", a.Start(a.ctx(), pgmgr.StartOptions{Standby: true}))
	a.promote()
	used.wantVerdict(a.checkpointed(), events.VerdictClone)
	cold.wantVerdict(a, events.VerdictFollow)
	cold.rejoin(a)
}

// pg_rewind records its source's insert position, and an open transaction's WAL is not flushed that far.
func TestARewoundMemberIsNotAheadOfUnflushedWAL(t *testing.T) {
	t.Parallel()
	a, b := crashedWithExtraWAL(t)
	conn, err := b.session()
	b.must("connect", err)
	defer conn.Close(b.ctx())
	_, err = conn.Exec(b.ctx(), "BEGIN; CREATE TABLE unflushed (id int)").ReadAll()
	b.must("write without a commit", err)
	a.must("rewind", a.Rewind(a.ctx(), b.upstream()))
	a.wantVerdict(b, events.VerdictFollow)
	b.insert(1) // it flushes the WAL that the start needs
	a.rejoin(b)
}

// After a switch of the segment, the insert position that pg_rewind records lies beyond all records.
func TestARewoundMemberNeedsNoWriteOfAnIdlePrimary(t *testing.T) {
	t.Parallel()
	a, b := crashedWithExtraWAL(t)
	b.sql("SELECT pg_switch_wal()")
	a.must("rewind", a.Rewind(a.ctx(), b.upstream()))
	if b.sql("SELECT (pg_current_wal_insert_lsn() - '0/0') % 8192 <= 40") == "t" {
		t.Fatal("the primary's WAL still ends with a page")
	}
	a.rejoin(b)
}

func TestAFailedStartTellsWhetherTheDataIsTheCause(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a")
	a.param("logging_collector", "on")
	a.rules("local all all nonsense")
	start := pgmgr.StartOptions{Standby: true, Upstream: &events.Upstream{Name: "b", Host: a.Config().RunDir, Port: 1}}
	if err := a.StartFollowing(a.ctx(), start); errors.Is(err, pgmgr.ErrUnusable) || !strings.Contains(fmt.Sprint(err), "nonsense") {
		t.Errorf("with a mistyped rule: %v", err)
	}
	a.rules("local all all trust")
	writeAll(t, a.Config().DataDir, map[string]string{pgmgr.BackupLabel: "damaged"})
	a.wantClass("start damaged data", a.StartFollowing(a.ctx(), start), pgmgr.ErrUnusable)
}

func TestARefusedRewindLoginIsNamedAndHoldsUpNoReinitialization(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := crashedWithExtraWAL(t)
	a.with(func(c *pgmgr.Config) { c.Rewind.Username = "nobody" })
	a.wantSaid(fmt.Sprint(first(a.Judge(a.ctx(), b.upstream()))), "pg_rewind's login fails")
	a.must("reinitialize", a.Clone(a.ctx(), b.upstream(), pgmgr.CloneOptions{Replace: true}))
	a.rejoin(b)
}

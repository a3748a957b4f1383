package servertest

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// soon is far longer than a promotion takes, even on a busy host. It is far shorter than the waits that a promotion
// must avoid: PostgreSQL's retry interval of five seconds, or a dead upstream's timeout.
const soon = 3 * time.Second

// promoteAfterKill kills the primary and promotes the replica at once, and returns
// how long the promotion took.
func promoteAfterKill(t *testing.T, a, b *node) time.Duration {
	t.Helper()
	a.insert(100)
	b.awaitReplayed(a)
	a.kill()
	began := time.Now()
	tl, err := b.Promote(b.ctx(), *longGrant(), nil)
	took := time.Since(began)
	b.must("promote", err)
	t.Logf("promotion right after the upstream's SIGKILL took %s", took.Round(time.Millisecond))
	if tl != 2 {
		t.Errorf("timeline %d after the promotion, want 2", tl)
	}
	b.sql("INSERT INTO t VALUES (1)")
	return took
}

func TestPromotionRightAfterTheUpstreamsDeathIsFast(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	if took := promoteAfterKill(t, a, b); took > soon && testset.Timed() {
		t.Errorf("promotion took %s", took)
	}
	st := b.observe()
	if st.InRecovery || st.Timeline != 2 || !st.Ready {
		t.Errorf("observed after the promotion: %+v", st)
	}
	ks, err := b.k.Status(b.ctx())
	b.must("ask the keeper", err)
	if ks.Armed == nil {
		t.Error("the promoted server isn't armed")
	}
}

// The startup process may see the promotion between requesting a new walreceiver and its start. Abandoning that
// walreceiver sends no wake-up, so the startup process sleeps for the whole retry interval. A stopped postmaster starts
// the walreceiver late, which makes that likely.
func TestPromotionAvoidsTheTrapOfALongRetryInterval(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	for range 2 {
		a := newNode(t, "a").startPrimary()
		b := emptyNode(t, "b")
		b.param("wal_retrieve_retry_interval", "5s")
		b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
		b.startReplica(a).awaitStreaming(a)
		if got := b.sql("SHOW wal_retrieve_retry_interval"); got != "5s" {
			t.Fatalf("the user's interval isn't in effect: %s", got)
		}
		conn, err := b.session()
		b.must("connect", err)
		if pid, err := pgmgr.StartupProcess(b.ctx(), conn); err != nil || pid == 0 {
			t.Fatalf("the replica's startup process is %d (%v)", pid, err)
		}
		b.signal(syscall.SIGSTOP)
		a.kill()
		b.must("promote", b.k.Promote(b.ctx(), *longGrant()))
		began := time.Now()
		b.signal(syscall.SIGCONT)
		_, err = b.AwaitPromotion(b.ctx(), conn)
		pgmgr.HangUp(conn)
		b.must("await the promotion", err)
		took := time.Since(began)
		t.Logf("promotion through the trap took %s", took.Round(time.Millisecond))
		if took > soon && testset.Timed() {
			t.Errorf("promotion took %s", took)
		}
	}
}

func TestFollowWaitsUntilTheWalreceiverIsGone(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	if b.restartsToFollow() {
		b.wantClass("follow nobody", b.repoint(b.ctx(), nil, false), pgmgr.ErrRefused)
		return
	}
	receiver := pgmgr.Atoi(b.sql("SELECT pid FROM pg_stat_wal_receiver"))
	if receiver == 0 {
		t.Fatal("there is no walreceiver")
	}
	b.must("stop it", syscall.Kill(receiver, syscall.SIGSTOP))
	ctx, giveUp := context.WithCancel(b.ctx())
	defer giveUp()
	followed := make(chan error, 1)
	go func() { followed <- b.repoint(ctx, nil, false) }()
	for b.sql("SHOW primary_conninfo") != "" { // new sessions see what was reloaded
		select {
		case err := <-followed:
			t.Fatalf("follow nobody returned before anything was reloaded: %v", err)
		case <-time.After(10 * time.Millisecond):
		}
	}
	giveUp()
	err := <-followed
	b.must("continue it", syscall.Kill(receiver, syscall.SIGCONT))
	b.wantClass("follow nobody while the walreceiver lives", err, pgmgr.ErrUnknown)
	b.must("follow nobody", b.repoint(b.ctx(), nil, false))
	if st := b.observe(); st.Upstream != "" {
		t.Errorf("it still streams from %s", st.Upstream)
	}
}

func TestPromotionAfterDetachingIsFast(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	a.signal(syscall.SIGSTOP) // a frozen upstream, whose connections live
	defer a.signal(syscall.SIGCONT)
	b.detach()
	if st := b.observe(); st.Upstream != "" || st.Streaming || st.ConfiguredUpstream != "" {
		t.Errorf("after detaching: %+v", st)
	}
	began := time.Now()
	b.promote()
	if took := time.Since(began); took > soon && testset.Timed() {
		t.Errorf("promotion took %s", took)
	}
}

func TestPromotionNeedsAValidGrant(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	past := keeper.Grant{Revision: 2, Deadline: mono.Now().Add(-time.Second), Budget: time.Second}
	_, err := b.Promote(b.ctx(), past, nil)
	b.wantClass("promote with a past grant", err, pgmgr.ErrRefused)
	if got := b.sql("SELECT pg_is_in_recovery()"); got != "t" {
		t.Error("the replica was promoted without a grant")
	}
	b.stop()
	_, err = b.Promote(b.ctx(), *longGrant(), nil)
	b.wantClass("promote a server that is down", err, pgmgr.ErrRefused)
}

func TestPromotingAPrimaryOnlyExtendsItsGrant(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	later := keeper.Grant{Revision: 7, Deadline: mono.Now().Add(2 * time.Hour), Budget: time.Second}
	tl, err := a.Promote(a.ctx(), later, nil)
	a.must("promote a primary", err)
	if tl != 1 {
		t.Errorf("timeline %d, want 1", tl)
	}
	ks, err := a.k.Status(a.ctx())
	a.must("ask the keeper", err)
	if ks.Armed == nil || ks.Armed.Revision != 7 {
		t.Errorf("armed with %+v, want revision 7", ks.Armed)
	}
}

func TestInterruptedPromotionIsUnknownAndCanBeRepeated(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	// Recovery can't end while its process is stopped.
	startup, err := strconv.Atoi(b.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'"))
	b.must("find the startup process", err)
	b.must("stop it", syscall.Kill(startup, syscall.SIGSTOP))
	ctx, cancel := context.WithTimeout(b.ctx(), 200*time.Millisecond)
	defer cancel()
	_, err = b.Promote(ctx, *longGrant(), nil)
	b.must("continue it", syscall.Kill(startup, syscall.SIGCONT))
	b.wantClass("promote while recovery hangs", err, pgmgr.ErrUnknown)
	if tl := b.promote(); tl != 2 {
		t.Errorf("timeline %d, want 2", tl)
	}
}

// That question is an ERROR in the server's log if recovery has just ended.
func TestNobodyAsksDuringAPromotionWhetherReplayIsPaused(t *testing.T) {
	t.Parallel()
	b := replicaOf(t, "b", newNode(t, "a").startPrimary())
	startup, err := strconv.Atoi(b.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'"))
	b.must("find the startup process", err)
	b.must("stop it", syscall.Kill(startup, syscall.SIGSTOP))
	b.sql("SELECT pg_wal_replay_pause()")
	if !b.observe().ReplayPaused {
		t.Error("the pause is not seen before the promotion")
	}
	var promotion sync.WaitGroup
	defer promotion.Wait()
	defer func() { b.must("continue it", syscall.Kill(startup, syscall.SIGCONT)) }()
	promotion.Go(func() { _, _ = b.Promote(b.ctx(), *longGrant(), nil) })
	b.eventually("the question is left out", func() error {
		if st := b.observe(); st.ReplayPaused || !st.InRecovery {
			return errors.New("it is asked")
		}
		return nil
	})
}

func TestFollowMovesAReplicaWithoutRestart(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b, c := replicaOf(t, "b", a), replicaOf(t, "c", a)
	pid := c.pid()
	up := b.upstream()
	c.must("follow b", c.repoint(c.ctx(), &up, false))
	if st := c.observe(); st.ConfiguredUpstream != "127.0.0.1:"+strconv.Itoa(b.Config().Port) {
		t.Errorf("configured upstream is %s after Follow returned", st.ConfiguredUpstream)
	}
	c.awaitStreaming(b)
	a.insert(5)
	c.awaitReplayed(a)
	c.must("follow b again", c.repoint(c.ctx(), &up, false))

	a.kill()
	if tl := b.promote(); tl != 2 {
		t.Fatalf("timeline %d, want 2", tl)
	}
	b.insert(5)
	c.awaitStreaming(b)
	c.eventually("is on timeline 2", func() error {
		if st := c.observe(); st.Timeline != 2 {
			return pgmgr.ErrNoRow
		}
		return nil
	})
	if c.pid() != pid {
		t.Error("the replica was restarted")
	}
	b.wantClass("follow on a primary", b.repoint(b.ctx(), &up, false), pgmgr.ErrRefused)
}

func TestFollowOnAStoppedServerWritesTheFiles(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	b.stop()
	up := events.Upstream{Name: "z", Host: "10.9.8.7", Port: 1234}
	b.must("follow", b.repoint(b.ctx(), &up, false))
	if conf := b.readConf(); !strings.Contains(conf, "host=10.9.8.7 port=1234") {
		t.Errorf("primary_conninfo isn't written:\n%s", conf)
	}
}

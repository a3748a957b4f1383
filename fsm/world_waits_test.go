package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// Worlds in which a member must not wait, each with its counterpart in which it must.

func settledWorld(t *testing.T, members int) *world {
	w := newWorld(t, 1, members, args{"ttl": "4s", "start_timeout": "300s"})
	w.calm = true
	w.expect("a cluster", w.healthy)
	w.run(3*time.Second, nil)
	return w
}

func (w *world) soon(what string, until func() bool) {
	w.t.Helper()
	if !w.run(15*time.Second, until) {
		w.fail("waited in vain for %s", what)
	}
}

func TestARetiredMemberThatLeadsACopyBlocksNoFailover(t *testing.T) {
	for _, path := range []string{"/test/demo/", "/service/demo/", ""} {
		w := settledWorld(t, 3)
		n := w.byRole()
		w.retire(n[2], path)
		w.perform(n[0], "k")
		w.soon("a failover", n[1].pg.writable)
	}
}

// Its file may have a typing error, and clients may still write to it.
func TestTheLastLeaderUnderAnotherPathIsPassedOnlyByAnOperator(t *testing.T) {
	w := settledWorld(t, 2)
	n := w.byRole()
	w.perform(n[0], "k")
	w.stranger = events.Peer{Name: n[0].name, Answered: true, Reachable: true, Primary: true, Path: "/servce/demo/"}
	w.staysLeaderless(20 * time.Second)
	w.follow(n[1], Advice(&n[1].s, w.keys()))
	w.soon("the failover", n[1].pg.writable)
}

func TestANamedFailoverPassesAnInvalidConfiguration(t *testing.T) {
	for _, leaderDies := range []bool{true, false} {
		w := settledWorld(t, 3)
		n := w.byRole()
		w.invalid = true
		w.maintenance(false)
		w.run(2*time.Second, nil)
		if leaderDies {
			w.perform(n[0], "k")
			w.staysLeaderless(10 * time.Second)
		}
		w.failOverTo(n[2])
		w.soon("the failover", n[2].pg.writable)
	}
}

func TestRestoredDataLeadsIfItEndsAtTheFinalLSN(t *testing.T) {
	for _, m := range []modes{{count: 1}, {count: 1, quorum: true}} {
		for _, off := range []int{-1, 0, 1} {
			t.Run(fmt.Sprintf("quorum=%v/%+d", m.quorum, off), func(t *testing.T) {
				w := syncWorld(t, 1, 2, m, "4s", 0)
				n := w.byRole()
				w.perform(n[1], "t")
				w.perform(n[0], "t")
				w.backup = new(*n[0].pg)
				w.backup.lsn += events.LSN(off)
				for _, member := range n {
					member.rebuild()
					member.set.Restores = true
					w.perform(member, "s")
				}
				if off != 0 {
					w.staysLeaderless(20 * time.Second)
					return
				}
				w.soon("a cluster", w.healthy)
				w.checkWrites(w.primary().pg)
			})
		}
	}
}

func TestOlderDataThatIsStartedByHandPublishesNoFinalLSN(t *testing.T) {
	for _, way := range []string{"restored", "volume snapshot"} {
		w := syncWorld(t, 1, 3, modes{count: 1, quorum: true}, "30s", 0)
		old := w.primary()
		w.takeBackup()
		before := old.snapshot()
		w.run(5*time.Second, nil)
		for _, n := range w.nodes {
			n.kill()
			n.pg.die(false, false)
		}
		old.replace(way, before)
		old.startByHand()
		old.start()
		w.soon("the release of the lock", func() bool { return !w.keys().Leader.Locked() })
		if f := w.keys().Status.Final; f != nil {
			w.fail("%s: the store says that the WAL ends at %s", way, f.End)
		}
	}
}

func TestMemberKeysDecideARaceWithoutTheRESTAPI(t *testing.T) {
	for _, gain := range []events.LSN{0, 1} {
		w := settledWorld(t, 2)
		n := w.byRole()
		w.perform(n[0], "k")
		w.perform(n[1], "k")
		w.restClosed, n[0].pg.lsn = true, n[1].pg.lsn+gain
		w.perform(n[1], "s")
		w.run(time.Second, nil)
		w.perform(n[0], "s")
		w.soon("a cluster", w.healthy)
		if gain > 0 && w.primary() != n[0] {
			w.fail("the member with less WAL leads")
		}
	}
}

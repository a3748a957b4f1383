package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
)

// orphan leaves the primary running in maintenance mode without its agent, until the leader key has expired.
func (w *world) orphan() *node {
	p := w.primary()
	w.maintenance(true)
	w.expect("no deadline", func() bool { return p.pg.waived != nil })
	w.run(300*time.Millisecond, nil)
	p.kill()
	w.expect("a free leader key", func() bool { return !w.keys().Leader.Locked() })
	return p
}

// Maintenance mode ends over a primary without an agent. One standby reaches it, the other doesn't, and they hear of the end at
// different times. The first must not both vote and confirm commits (S31).
func TestNothingAcknowledgedIsLostWhenMaintenanceEndsInAFault(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(map[bool]int{true: 4, false: 24}[testing.Short()]) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := syncWorld(t, 120000+seed, 3, modes{count: 1, quorum: seed%4 != 3}, "2s", 0)
			old := w.orphan()
			cutOff := w.nodes[(old.index+1+seed%2)%3]
			w.refused[[2]int{cutOff.index, old.index}] = true
			w.stepped = func(n *node, before, after State, _ events.Entry, _ Decision) {
				if before.Vote.Stage == takeover.Given && after.Vote.Stage == "" && after.view().Sync.Version == before.Vote.Sync {
					w.fail("%s takes its vote back", n.name)
				}
			}
			w.nodes[w.pick(3)].deaf = w.now.Add(w.between(0, 600*time.Millisecond))
			w.maintenance(false)
			w.run(6*time.Second, nil)
			acked := old.pg.acked
			w.run(time.Second, nil)
			if w.quorum && old.pg.acked == acked {
				w.fail("the primary's commits wait, though a standby reaches it")
			}
			old.powerOff()
			if w.successor(old, 15*time.Second) == nil {
				w.fail("nobody takes over")
			}
			w.peace()
			old.start()
			w.keepsAll()
		})
	}
}

// laggingQuorum kills the primary of a quorum while one standby is behind the other.
func (w *world) laggingQuorum(prepare func(ahead *node)) (behind *node) {
	old := w.primary()
	behind, ahead := w.nodes[(old.index+1)%3], w.nodes[(old.index+2)%3]
	behind.pg.slow = w.now.Add(time.Hour)
	w.run(time.Second, nil)
	old.powerOff()
	behind.pg.slow = 0
	prepare(ahead)
	return behind
}

func TestAQuorumCatchesUpFromAStandbyThatMayNotLead(t *testing.T) {
	w := syncWorld(t, 1, 3, modes{count: 1, quorum: true}, "2s", 0)
	behind := w.laggingQuorum(func(ahead *node) {
		ahead.set.Tags = tags(`{"nofailover":true}`)
		ahead.take(events.ConfigChanged{Settings: ahead.set})
	})
	w.expect("a successor", behind.pg.writable)
}

func TestAnOperatorsCandidateCatchesUpFirst(t *testing.T) {
	w := syncWorld(t, 1, 3, modes{count: 1, quorum: true}, "2s", 0)
	behind := w.laggingQuorum(func(*node) {})
	behind.take(events.FailoverRequested{ID: "f", To: behind.name})
	w.expect("the candidate", behind.pg.writable)
}

func TestInStrictModeASuccessorLeavesNoStandbyAhead(t *testing.T) {
	for _, streams := range []bool{true, false} {
		w := syncWorld(t, 1, 3, modes{count: 1}, "30s", 3*time.Second)
		w.strict = true
		w.maintenance(false)
		w.run(time.Second, nil)
		old, next := w.primary(), w.named()[0]
		ahead := w.nodes[3-old.index-next.index]
		next.pg.slow = w.now.Add(200 * time.Millisecond)
		w.run(150*time.Millisecond, nil)
		old.powerOff()
		next.pg.noStream = !streams
		if w.successor(old, map[bool]time.Duration{true: time.Second, false: 4 * time.Second}[streams]) != next {
			w.fail("no takeover in time")
		}
		if ahead.pg.forkedFrom(next.pg) == streams {
			w.fail("the other standby has diverged: %v", streams)
		}
	}
}

// In strict mode nothing is acknowledged without the standby, so it may lead when it returns.
func TestStrictModeKeepsItsLastStandby(t *testing.T) {
	w := syncWorld(t, 1, 2, modes{count: 1}, "2s", 0)
	w.strict = true
	w.maintenance(false)
	w.run(time.Second, nil)
	old, standby := w.primary(), w.named()[0]
	standby.powerOff()
	w.run(5*time.Second, nil)
	old.powerOff()
	standby.start()
	w.expect("the standby", standby.pg.writable)
}

// The standbys vote, and the takeover fails. The sync key goes on naming them, so only a new version of it ends their votes.
func TestAStrictPrimaryThatSurvivesAVoteGetsItsStandbysBack(t *testing.T) {
	for _, quorum := range []bool{false, true} {
		t.Run(fmt.Sprint("quorum ", quorum), func(t *testing.T) {
			w := syncWorld(t, 1, map[bool]int{false: 2, true: 3}[quorum], modes{count: 1, quorum: quorum}, "30s", 2*time.Second)
			w.strict = true
			w.maintenance(false)
			w.run(time.Second, nil)
			old, standbys := w.primary(), w.named()
			old.slandered = true
			w.setOffline(old, true)
			for _, n := range standbys {
				w.expect("a vote", n.s.mayHaveVoted)
				w.setOffline(n, true)
			}
			old.slandered = false
			w.setOffline(old, false)
			w.run(3*time.Second, nil)
			for _, n := range standbys {
				w.setOffline(n, false)
			}
			w.expect("that all stream again", w.inSync)
			if w.primary() != old {
				w.fail("the takeover has not failed")
			}
		})
	}
}

// Commits don't wait for a name that something else streams under, so no takeover rests on it.
func TestANameThatSomethingElseStreamsUnderIsNotWaitedFor(t *testing.T) {
	for _, member := range []string{"streams", "does not stream"} {
		t.Run("the member "+member, func(t *testing.T) {
			w := syncWorld(t, 1, 3, modes{count: 1}, "30s", 0)
			old, standby := w.primary(), w.named()[0]
			w.impostor = standby.name
			w.refused[[2]int{standby.index, old.index}] = member != "streams"
			w.expect("another synchronous standby", func() bool { return len(w.named()) == 1 && w.named()[0] != standby })
			w.expect("a report", func() bool { return old.s.Member().Impostors == string(standby.name) })
			w.impostor = ""
			w.expect("the end of the report", func() bool { return old.s.Member().Impostors == "" })
		})
	}
}

// A copy of the absent standby connects under its name, and confirms commits until the leader notices. The sync key still names the member.
func TestInStrictModeAMemberDoesNotLeadOnWhatItsCopyHasConfirmed(t *testing.T) {
	w := syncWorld(t, 1, 2, modes{count: 1}, "2s", 0)
	w.strict = true
	w.maintenance(false)
	w.run(time.Second, nil)
	old, standby := w.primary(), w.named()[0]
	w.isolate(standby, true)
	w.run(time.Second, nil)
	w.impostor, w.impostorReplayed = standby.name, standby.pg.lsn
	w.run(500*time.Millisecond, nil)
	if old.pg.acked <= standby.pg.lsn || len(w.named()) != 1 || w.run(time.Second, w.commitsAfterNow()) {
		w.fail("the copy has confirmed nothing, or goes on confirming, or the member has left the sync key")
	}
	old.powerOff()
	if w.successor(old, 20*time.Second) != nil {
		w.fail("the standby takes over")
	}
	w.impostor = ""
	old.start()
	w.peace()
	w.keepsAll()
}

func TestCommitsWaitForAStandbyAllThroughAMove(t *testing.T) {
	for seed := range 6 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := syncWorld(t, seed, 2+seed%2, modes{count: 1}, "2s", 0)
			primary := w.primary()
			w.command()
			arrived := w.run(10*time.Second, func() bool {
				if len(primary.pg.names.Names) == 0 {
					w.fail("commits wait for nobody")
				}
				return w.arrivedAt(1) && w.inSync()
			})
			if !arrived {
				w.fail("the cluster has not arrived")
			}
		})
	}
}

// A new run assumes that it has voted, and a primary without the store can't end that. Its member key has expired by then.
func TestRestartedVotersFollowAPrimaryThatRunsOnPromises(t *testing.T) {
	w := bothModes(t, 1, 3, modes{count: 1, quorum: true}, "4s")
	p := w.primary()
	w.setOffline(p, true)
	w.expect("the end of the lease", func() bool { return !w.keys().Leader.Locked() })
	for _, n := range []*node{w.nodes[(p.index+1)%3], w.nodes[(p.index+2)%3]} {
		n.kill()
		n.pg.die(false, false)
		n.start()
		w.expect("a stream", func() bool { return n.s.pg().Streaming })
	}
	if !p.pg.writable() {
		w.fail("%s has stopped", p.name)
	}
}

func TestAStandbyWithoutTheStoreVotes(t *testing.T) {
	for _, cutOff := range []string{"ahead", "behind"} {
		for takeover, after := range map[string]time.Duration{"early": 2 * time.Second, "lease": 0} {
			t.Run(cutOff+"/"+takeover, func(t *testing.T) {
				w := syncWorld(t, 1, 3, modes{count: 1, quorum: true}, "4s", after)
				var winner *node
				behind := w.laggingQuorum(func(ahead *node) { winner = ahead })
				if cutOff == "ahead" {
					behind, winner = winner, behind
				}
				w.setOffline(behind, true)
				w.expect("a successor", winner.pg.writable)
			})
		}
	}
}

// The settings have NoFailover for a priority below 1, unless the file says "nofailover: false".
func TestAStandbyWithANegativePriorityLeadsIfItMay(t *testing.T) {
	w := syncWorld(t, 1, 2, modes{count: 1}, "2s", 0)
	standby := w.nodes[1-w.primary().index]
	standby.set.Tags = tags(`{"failover_priority":-1,"nofailover":false}`)
	standby.take(events.ConfigChanged{Settings: standby.set})
	w.primary().powerOff()
	w.expect("a successor", standby.pg.writable)
}

// Such a primary can't change synchronous_standby_names, so its commits would hang.
func TestRestartedStandbysKeepFollowingAPrimaryWithoutItsAgent(t *testing.T) {
	w := syncWorld(t, 1, 3, modes{count: 1, quorum: true}, "2s", 0)
	n := w.nodes[(w.orphan().index+1)%3]
	n.kill()
	n.start()
	w.expect("the agent", func() bool { return n.s.Phase == Following })
	pid := n.pg.pid
	n.take(events.RestartRequested{ID: "r"})
	w.expect("a stream after the restart", func() bool { return n.pg.pid != pid && n.pg.streaming })
	n.pg.die(false, false)
	w.expect("a stopped standby", func() bool { return n.s.Startable() })
	n.take(events.RestartRequested{ID: "s"})
	w.expect("a stream after its start", func() bool { return n.pg.streaming })
}

func TestInMaintenanceModeAStandbyWithoutAnUpstreamFollowsTheLeader(t *testing.T) {
	w := syncWorld(t, 1, 3, modes{count: 1, quorum: true}, "2s", 0)
	p := w.orphan()
	n := w.nodes[(p.index+1)%3]
	n.pg.die(false, false)
	n.pg.upstream = nil
	w.expect("a stopped standby", func() bool { return n.s.Startable() })
	n.take(events.RestartRequested{ID: "r"})
	w.expect("its start", func() bool { return n.s.Phase == Following && n.pg.ready })
	pid := n.pg.pid
	p.start()
	w.expect("a stream", func() bool { return n.pg.streaming })
	if n.pg.pid != pid {
		w.fail("%s was restarted", n.name)
	}
}

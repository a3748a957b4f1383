package fsm

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
)

// brokenRule is a rule of votes (S31) or takeovers (S32) that a world's executors, sensors or servers do without.
type brokenRule string

const (
	ruleGuard    brokenRule = "the transaction is guarded by the key "
	ruleRevoke   brokenRule = "the deposed leader's lease is ended"
	ruleVersion  brokenRule = "old servers are not taken over from"
	ruleUnread   brokenRule = "a start keeps whom commits wait for"
	ruleWayBack  brokenRule = "the sync key goes on naming the others"
	ruleVote     brokenRule = "a vote outlives the agent"
	ruleReceiver brokenRule = "no walreceiver lingers"
	ruleReplayed brokenRule = "a vote is for all that was flushed"
)

func (w *world) write(what dcs.Write) {
	if _, err := w.store.Client("operator").Commit(context.Background(), dcs.Txn{Writes: []dcs.Write{what}}); err != nil {
		w.fail("write %s: %v", what.Key, err)
	}
}

// onItsWay has a standby send a takeover from a living leader, and delays it in the network. The leader can't reach the
// store meanwhile.
func (w *world) onItsWay(old *node) (sender *node) {
	for _, n := range w.nodes {
		w.store.Inject(mem.Fault{Client: string(n.name), Op: mem.OpCommit, Key: dcs.KeyLeader, Kind: mem.Delay, Times: 1})
	}
	w.setOffline(old, true)
	old.slandered = true
	if !w.run(2*time.Second, func() bool { return len(w.seized) > 0 }) {
		w.fail("no takeover is sent")
	}
	old.slandered = false
	w.store.ClearFaults()
	w.setOffline(old, true)
	for _, n := range w.nodes {
		if n.s.Takeover.Sent != nil {
			sender = n
		}
	}
	return sender
}

// lateAfter is a takeover that arrives after something that forbids it.
func lateAfter(change func(w *world, old *node)) func(*world, *node) {
	return func(w *world, old *node) {
		w.onItsWay(old)
		change(w, old)
		w.store.Deliver()
		w.run(2*time.Second, nil)
		if w.keys().Leader.Name != old.name {
			w.fail("the leader key was taken")
		}
	}
}

func restartedWhileCutOff(w *world, old *node) {
	old.trusting = true
	w.isolate(old, true)
	w.setOffline(old, true)
	w.successor(old, 8*time.Second)
	old.pg.die(false, false)
	w.run(2*time.Second, nil)
}

// backToAFreeKey turns synchronous mode off after a takeover, stops the successor, and brings the deposed leader back.
func backToAFreeKey(revokesFail bool) func(*world, *node) {
	return func(w *world, old *node) {
		old.trusting = true
		if revokesFail {
			w.store.Inject(mem.Fault{Op: mem.OpRevoke, Kind: mem.Lose, Times: 1000})
		}
		w.isolate(old, true)
		w.setOffline(old, true)
		next := w.successor(old, 8*time.Second)
		w.synchronous(false)
		w.run(time.Second, nil)
		next.off = true
		next.take(events.ShutdownRequested{By: "SIGTERM"})
		w.run(16*time.Second, func() bool { return !next.up })
		acked, pid := old.pg.acked, old.pg.pid
		w.setOffline(old, false)
		if w.run(3*time.Second, func() bool { return old.pg.pid == pid && old.pg.acked > acked }) {
			w.fail("the deposed leader acknowledges again")
		}
	}
}

func successorDiesAtOnce(w *world, old *node) {
	old.powerOff()
	w.run(2*time.Second, func() bool { return w.keys().Leader.Name != old.name })
	w.node(w.keys().Leader.Name).powerOff()
	old.start()
	if !w.run(40*time.Second, old.pg.writable) {
		w.fail("nobody leads again")
	}
}

func copiedAnewMeanwhile(w *world, old *node) {
	sender := w.onItsWay(old)
	sender.kill()
	sender.start()
	w.run(time.Second, nil)
	sender.take(events.ReinitRequested{ID: "i"})
	if w.run(8*time.Second, func() bool { return !sender.pg.running }) {
		w.fail("data is given up to which the leader key may still come")
	}
	w.setOffline(old, false)
	if !w.run(8*time.Second, func() bool { return sender.s.Phase == Cloning }) {
		w.fail("the copy is never made")
	}
}

func voterForgets(w *world, old *node) {
	w.setOffline(old, true) // so that its commits go on waiting for either standby
	w.expect("a failed call", func() bool { return old.down })
	sender := w.onItsWay(old)
	voter := w.nodes[3-old.index-sender.index]
	voter.kill()
	voter.s = State{}
	voter.start()
	w.run(2*time.Second, nil)
	w.store.Deliver()
	if w.successor(old, 2*time.Second) == nil {
		w.fail("the takeover does not arrive")
	}
}

func votedOutAlive(w *world, old *node) {
	w.setOffline(old, true)
	old.slandered = true
	w.run(5*time.Second, func() bool { return len(w.seized) > 0 })
	w.muted = true              // nobody tells the old primary of its successor
	for _, n := range w.nodes { // the other voter doesn't learn whom to follow
		w.setOffline(n, n.s.Takeover.Sent == nil)
	}
	if w.successor(old, 10*time.Second) == nil {
		w.fail("no successor")
	}
	w.run(time.Second, nil)
}

// voterReplays restarts the standby that has all WAL just as the primary dies. The other standby is behind.
func voterReplays(w *world, old *node) {
	behind, whole := w.nodes[(old.index+1)%3].pg, w.nodes[(old.index+2)%3].pg
	behind.slow = w.now.Add(time.Second)
	w.run(500*time.Millisecond, nil)
	old.powerOff()
	whole.vouched, whole.caughtUp = behind.lsn-1, w.now.Add(2*time.Second)
	if w.successor(old, 10*time.Second) == nil {
		w.fail("no successor")
	}
}

// Each story ends well, and badly in a world without the rule.
func TestEachRuleOfATakeoverIsNeeded(t *testing.T) {
	t.Parallel()
	const lost, two = "is promoted without", "acknowledges"
	for _, c := range []struct {
		rule  brokenRule
		modes modes
		story func(*world, *node)
		bad   string
	}{
		{ruleGuard + dcs.KeySync, modes{}, lateAfter(func(w *world, old *node) {
			w.isolate(old, true)
			w.setOffline(old, false)
			w.run(2*time.Second, nil)
		}), lost},
		{ruleGuard + dcs.KeyConfig, modes{}, lateAfter(func(w *world, _ *node) { w.maintenance(true) }), "was taken"},
		{
			ruleGuard + dcs.KeyFailsafe, modes{}, lateAfter(func(w *world, _ *node) { w.write(dcs.Put(dcs.KeyFailsafe, []byte("{}"))) }),
			"was taken",
		},
		{ruleRevoke, modes{}, backToAFreeKey(false), two},
		{ruleRevoke, modes{}, backToAFreeKey(true), two},
		{ruleVersion, modes{old: true}, restartedWhileCutOff, two},
		{ruleUnread, modes{}, restartedWhileCutOff, two},
		{ruleWayBack, modes{}, successorDiesAtOnce, "nobody leads"},
		{ruleVote, modes{}, copiedAnewMeanwhile, "data is given up"},
		{ruleVote, modes{quorum: true}, voterForgets, lost},
		{ruleReceiver, modes{quorum: true}, votedOutAlive, "acknowledge"},
		{ruleReplayed, modes{quorum: true}, voterReplays, lost},
	} {
		play := func(t testing.TB) {
			w := syncWorld(t, 1, map[bool]int{true: 3, false: 2}[c.modes.quorum], c.modes, "30s", 2*time.Second)
			c.story(w, w.primary())
		}
		t.Run(string(c.rule), func(t *testing.T) {
			play(t)
			c.modes.without = c.rule
			if got := failureOf(t, play); !strings.Contains(got, c.bad) {
				t.Errorf("without it the story ends with %q, not with %q", got, c.bad)
			}
		})
	}
}

// failing is a test whose failure is wanted.
type failing struct {
	testing.TB
	why *string
}

func (f failing) Fatalf(format string, a ...any) {
	*f.why, _, _ = strings.Cut(fmt.Sprintf(format, a...), "\n")
	panic(f)
}

func failureOf(t testing.TB, play func(testing.TB)) (why string) {
	defer func() {
		if p := recover(); p != nil && why == "" {
			panic(p)
		}
	}()
	play(failing{t, &why})
	return ""
}

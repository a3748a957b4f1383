package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
)

// checkLease fails if a member leads under, or moves to, a lease whose revocation it has requested.
func (n *node) checkLease(d Decision) {
	for _, o := range d.Actions {
		if a, ok := o.Action.(RevokeLease); ok {
			n.revoked = append(n.revoked, a.Lease)
		}
	}
	l := &n.s.Lease
	primaryGoesOn := n.pg.writable() && n.pg.armed.Revision != 0 && !d.Fired()
	leads := n.s.Phase == Leading && (primaryGoesOn || n.s.holdsLock())
	if leads && slices.Contains(n.revoked, l.ID) || l.Next != nil && slices.Contains(n.revoked, l.Next.ID) {
		n.w.fail("%s counts on a lease that it has revoked", n.name)
	}
}

// The requests that release the leader key are delayed in the network, and their sender leads again. They arrive when
// its agent is dead.
func TestARequestThatArrivesLateDeposesNobody(t *testing.T) {
	for name, c := range map[string]struct {
		held    int // the hand-over, and the releases after it
		restart bool
	}{
		"the key was released and won again": {held: 1},
		"after a second release":             {held: 2},
		"the next run finds the key":         {held: -1, restart: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1, 2, args{"ttl": "10s"})
			w.calm = true
			w.expect("a cluster", w.healthy)
			w.run(time.Second, nil)
			old := w.primary()
			other := w.nodes[1-old.index]
			endFault := w.store.Inject(mem.Fault{Client: string(old.name), Op: mem.OpCommit, Key: dcs.KeyLeader, Kind: mem.Delay, Times: c.held})
			races := w.store.Inject(mem.Fault{Client: string(other.name), Op: mem.OpCommit, Key: dcs.KeyLeader, Kind: mem.Refuse, Times: -1})
			old.take(events.SwitchoverRequested{ID: "s", From: old.name})
			w.expect("a lost answer", func() bool { return old.s.Demote.Stage == demoteVerify })
			w.write(dcs.Write{Key: dcs.KeyFailover, Delete: true})
			if c.restart {
				old.kill()
				endFault()
				old.start()
			}
			w.expect("the old leader", func() bool { return w.healthy() && w.primary() == old })
			races()
			old.kill()
			w.store.Deliver()
			w.run(2*time.Second, nil)
			if w.keys().Leader.Name != old.name {
				w.fail("the leader key has gone from under a primary")
			}
		})
	}
}

// An agent is killed during a demotion. Its journal has no record of that, because the disk is full or hangs. The next
// run starts the primary again, and then the requests of the previous run arrive.
func TestAJournalThatLacksItsEndCostsNoKey(t *testing.T) {
	w := newWorld(t, 1, 2, args{"ttl": "30s"})
	w.calm = true
	w.expect("a cluster", w.healthy)
	w.run(time.Second, nil)
	old := w.primary()
	journal := old.s
	endFault := w.store.Inject(mem.Fault{Client: string(old.name), Op: mem.OpCommit, Key: dcs.KeyLeader, Kind: mem.Delay, Times: -1})
	old.take(events.SwitchoverRequested{ID: "s", From: old.name})
	w.expect("a lost answer", func() bool { return old.s.Demote.Stage == demoteVerify })
	w.write(dcs.Write{Key: dcs.KeyFailover, Delete: true})
	old.kill()
	endFault()
	old.s = journal
	old.start()
	w.expect("the old leader", func() bool { return w.healthy() && w.primary() == old })
	old.kill()
	w.store.Deliver()
	w.run(2*time.Second, nil)
	if w.keys().Leader.Name != old.name {
		w.fail("the leader key has gone from under a primary")
	}
	if w.keys().Leader.Lease == journal.Lease.ID {
		w.fail("the leader key hangs on a lease that the run before may have revoked")
	}
}

// Requests of every kind hang for several changes of the leader, and arrive at the worst time: the primary's agent can't react.
func TestTheClusterSurvivesLateRequests(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(map[bool]int{true: 3, false: 12}[testing.Short()], 978, 5010) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := syncWorld(t, 60000+seed, 2+seed%2, modes{count: 1, quorum: seed%4 == 3}, "5s", time.Duration(seed%3/2)*2*time.Second)
			w.calm, w.holdsUp = false, true
			if seed%3 == 0 {
				w.synchronous(false)
			}
			for range 8 {
				for _, n := range w.nodes {
					w.store.Inject([]mem.Fault{
						{Client: string(n.name), Op: mem.OpCommit, Key: dcs.KeyLeader, Kind: mem.Delay},
						{Client: string(n.name), Op: mem.OpCommit, Key: dcs.KeySync, Kind: mem.Delay},
						{Client: string(n.name), Op: mem.OpRevoke, Kind: mem.Delay},
					}[w.pick(3)])
				}
				if p := w.primary(); p != nil && p.up && w.pick(2) == 0 {
					if seed%5 == 2 {
						p.losesItsJournalsEnd()
					}
					if seed%10 == 7 {
						p.set.TTL = 11*time.Second - p.set.TTL // 5 s and 6 s in turns
						p.take(events.ConfigChanged{Settings: p.set})
					} else {
						p.take(events.SwitchoverRequested{ID: "s", From: p.name})
					}
				}
				w.run(w.between(0, 200*time.Millisecond), nil)
				w.trouble()
				w.run(w.between(0, 4*time.Second), nil)
				if p := w.primary(); p != nil && w.pick(3) == 0 {
					p.kill()
					w.note("what was held up arrives")
					w.store.Deliver()
					w.after(w.between(0, 3*time.Second), p.start)
				}
			}
			w.peace()
			if !w.heals() {
				w.fail("no healthy cluster within a minute of peace")
			}
		})
	}
}

// losesItsJournalsEnd stops the journal's writes, and soon afterwards kills and restarts the agent.
func (n *node) losesItsJournalsEnd() {
	journal := n.s
	n.later(n.w.between(0, 2*time.Second), func() {
		n.kill()
		n.w.note("%s its journal lacks its end", n.name)
		n.s = journal
		n.w.after(n.w.between(0, time.Second), n.start)
	})
}

// The keeper has a deadline by the longer ttl from the run before, so the key stays on the longer lease until that has passed.
func TestATTLThatShrankWhileTheAgentWasDown(t *testing.T) {
	w := newWorld(t, 1, 2, args{"ttl": "30s"})
	w.calm = true
	w.expect("a cluster", w.healthy)
	old := w.primary()
	old.kill()
	old.set.TTL = 2 * time.Second
	long := w.keys().Leader.Lease
	old.start()
	w.expect("a shorter lease", func() bool { return w.keys().Leader.Lease != long })
	old.kill()
	if w.successor(old, time.Minute) == nil {
		w.fail("nobody takes over")
	}
}

// The move of the leader key to a lease of another ttl hangs, and so does all that would end that lease.
func TestAMoveToAnotherLeaseThatArrivesLate(t *testing.T) {
	for name, c := range map[string]struct{ restart, forgets bool }{
		"in the same run":                   {},
		"in the next run":                   {restart: true},
		"in a run whose journal lacks that": {restart: true, forgets: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1, 2, args{"ttl": "10s"})
			w.calm = true
			w.expect("a cluster", w.healthy)
			old := w.primary()
			journal := old.s
			endFault := w.store.Inject(mem.Fault{Client: string(old.name), Op: mem.OpCommit, Key: dcs.KeyLeader, Kind: mem.Delay, Times: -1})
			w.store.Inject(mem.Fault{Client: string(old.name), Op: mem.OpRevoke, Kind: mem.Delay, Times: -1})
			old.set.TTL = 11 * time.Second
			old.take(events.ConfigChanged{Settings: old.set})
			w.run(7*time.Second, nil)
			if old.s.Lease.Doubt == 0 {
				w.fail("no move is in doubt")
			}
			if c.restart {
				old.kill()
				endFault()
				old.set.TTL = 10 * time.Second
				if c.forgets {
					old.s = journal
				}
				old.start()
				w.run(time.Second, nil)
			}
			if w.primary() != old {
				w.fail("the primary was stopped")
			}
			old.kill()
			w.store.Deliver()
			if w.successor(old, time.Minute) == nil {
				w.fail("nobody takes over")
			}
		})
	}
}

// The store fails just when a new run writes its key again. The primary lives on by its keeper's deadline, and is adopted.
func TestAFailedRetakeStopsNoPrimaryBeforeItsDeadline(t *testing.T) {
	w := newWorld(t, 1, 2, args{"ttl": "30s"})
	w.calm = true
	w.expect("a cluster", w.healthy)
	old := w.primary()
	version := w.keys().Leader.Version
	old.kill()
	endFault := w.store.Inject(mem.Fault{Client: string(old.name), Op: mem.OpCommit, Key: dcs.KeyLeader, Kind: mem.Refuse, Times: -1})
	old.start()
	w.expect("a lease", old.s.holdsLock)
	unread := w.store.Inject(mem.Fault{Client: string(old.name), Op: mem.OpView, Kind: mem.Refuse, Times: -1})
	w.run(6*time.Second, func() bool { return !old.pg.ready })
	if !old.pg.ready || old.s.Phase != Joining {
		w.fail("%s is %s, and its server ready: %v", old.name, old.s.Phase, old.pg.ready)
	}
	endFault()
	unread()
	w.expect("the adoption", func() bool { return old.s.Phase == Leading || !old.pg.ready })
	if !old.pg.ready || w.keys().Leader.Version == version {
		w.fail("its server is ready: %v, and the key has version %d, as before", old.pg.ready, version)
	}
}

// A lagging standby is promoted by hand, and writes until it is beyond the leader's final LSN. Neither a hand-over nor
// a race mistakes that for having all WAL.
func TestWALOfItsOwnMakesNoSuccessor(t *testing.T) {
	for seed := range 4 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := syncWorld(t, seed, 3, modes{count: 1, quorum: true}, "30s", 0)
			old := w.primary()
			rogue, sound := w.nodes[(old.index+1)%3], w.nodes[(old.index+2)%3]
			rogue.pg.slow = w.now.Add(time.Second)
			w.run(300*time.Millisecond, nil)
			old.off = true
			old.take(events.ShutdownRequested{By: "SIGTERM"})
			rogue.promoteByHand()
			rogue.pg.lsn += 100_000
			sound.freeze(25 * time.Second)
			w.expect("a leader", func() bool { return sound.s.Phase == Leading })
		})
	}
}

// A standby has got another timeline of the cluster's number from a server that was promoted by hand. It is rewound, and not pointed
// at the next leader, which is still a standby.
func TestANamesakeIsNotFollowed(t *testing.T) {
	w := newWorld(t, 1, 3, args{})
	w.calm = true
	w.expect("a cluster", w.healthy)
	w.change("switchover", time.Second, true, func(old *node) { old.take(events.SwitchoverRequested{ID: "s", From: old.name}) })
	w.run(2*time.Second, nil)
	old := w.primary()
	heir, stray := w.nodes[(old.index+1)%3], w.nodes[(old.index+2)%3]
	old.take(events.SwitchoverRequested{ID: "t", From: old.name, To: heir.name})
	w.expect("a stop", func() bool { return !old.pg.ready })
	other := *stray.pg.branch
	other.byHand, stray.pg.branch = true, &other
	w.expect("a healed cluster", w.healthy)
}

func (n *node) promoteByHand() {
	p := n.pg
	n.w.note("%s promoted behind its agent's back", n.name)
	p.promote()
	p.branch.byHand = true
	if p.armed.Revision == 0 { // else its agent was about to
		p.rogue = n.w.now
	}
	timeline := p.branch.number
	n.later(5*time.Millisecond, func() { n.take(events.UnexpectedPrimary{Timeline: timeline}) })
}

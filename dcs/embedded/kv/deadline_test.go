package kv_test

import (
	"fmt"
	"math/rand"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded/kv"
	"github.com/pgregent/regent/events"
)

// This is a model of S13 and S6 together. Raft leaders change and return, and pause between stamping a command and
// appending it. Clients' requests and answers are delayed or lost. Clocks run at different rates. The model checks one
// thing: the leader key never disappears before its owner's local lease deadline.

const (
	modelTTL   = int64(1000)
	modelNodes = 3
)

// leadership is what a node knows about its own term as raft leader. The pair is replaced as a whole, after the barrier
// of its term.
type leadership struct {
	term    uint64
	origin  int64 // the node's clock
	between int64
}

type raftNode struct {
	rate       float64
	offset     int64
	leadership *leadership // nil: doesn't think that it leads
	stamped    []request
}

type request struct {
	client int
	lease  events.LeaseID
	cmd    kv.Command
	sentAt int64 // the client's clock
}

type client struct {
	rate   float64
	offset int64
	lease  events.LeaseID
	leases int
	holds  bool
	// deadline is the client's local lease deadline, on its own clock.
	deadline int64
	out      []request
}

type world struct {
	pick    func(n int, what string) int
	margin  float64
	faults  faults
	now     int64
	term    uint64
	leader  int // the only node that can append now; -1: none
	barrier bool
	applied int64 // when an entry was appended last
	nodes   [modelNodes]raftNode
	clients [3]client
	machine *kv.Machine
	bad     string
}

// faults break a rule on purpose, to show that the model notices.
type faults struct {
	drift        float64
	originBefore bool // the origin is taken before the barrier, a while ago
	creditAll    bool // the time between terms counts from before the last entry
}

func newWorld(pick func(int, string) int, margin float64, f faults) *world {
	w := &world{pick: pick, margin: margin, faults: f, leader: -1, machine: kv.New()}
	rate := func() float64 { return 1 + f.drift*(float64(pick(3, "rate"))-1) }
	for i := range w.nodes {
		w.nodes[i].rate, w.nodes[i].offset = rate(), int64(pick(1000, "offset"))
	}
	for i := range w.clients {
		w.clients[i].rate, w.clients[i].offset = rate(), int64(pick(1000, "offset"))
	}
	return w
}

func (w *world) nodeClock(i int) int64 { return w.nodeClockAt(i, w.now) }

func (w *world) nodeClockAt(i int, at int64) int64 {
	return w.nodes[i].offset + int64(float64(at)*w.nodes[i].rate)
}

func (w *world) clientClock(i int) int64 {
	return w.clients[i].offset + int64(float64(w.now)*w.clients[i].rate)
}

func (w *world) step() {
	switch action := w.pick(100, "action"); {
	case action < 3:
		w.now += int64(w.pick(700, "long wait"))
	case action < 16:
		w.now += int64(w.pick(60, "wait"))
	case action < 18:
		w.elect(w.pick(modelNodes, "node"))
	case action < 28:
		w.passBarrier()
	case action < 30:
		w.nodes[w.pick(modelNodes, "node")].leadership = nil // notices its loss at last
	case action < 54:
		w.send(w.pick(len(w.clients), "client"))
	case action < 58:
		w.tick()
	case action < 78:
		w.deliver(w.pick(len(w.clients), "client"), w.pick(modelNodes, "node"))
	default:
		w.appendOne(w.pick(modelNodes, "node"))
	}
}

// elect makes node the leader of a new term. No node's memory is reset.
func (w *world) elect(node int) {
	w.term++
	w.leader, w.barrier = node, false
}

// passBarrier lets the leader read its origin, because all entries of earlier terms are applied. It applied the last
// entry when that was appended, or later.
func (w *world) passBarrier() {
	if w.leader < 0 || w.barrier {
		return
	}
	w.barrier = true
	applied := w.applied
	if late := w.now - w.applied; late > 0 && w.pick(3, "applied at once") > 0 {
		applied += int64(w.pick(int(late)+1, "applied late by"))
	}
	if w.faults.creditAll {
		applied -= modelTTL / 2
	}
	origin := w.nodeClock(w.leader)
	if w.faults.originBefore {
		origin -= modelTTL / 2
	}
	w.nodes[w.leader].leadership = &leadership{term: w.term, origin: origin, between: origin - w.nodeClockAt(w.leader, applied)}
}

func (w *world) send(i int) {
	c := &w.clients[i]
	r := request{client: i, sentAt: w.clientClock(i)}
	switch {
	case c.lease == "":
		c.leases++
		r.lease = events.LeaseID(fmt.Sprintf("%d-%d", i, c.leases))
		r.cmd = kv.Command{Op: kv.OpGrant, Lease: r.lease, TTL: time.Duration(modelTTL), ID: string(r.lease)}
	case c.holds || w.pick(2, "renew") == 0:
		r.lease = c.lease
		r.cmd = kv.Command{Op: kv.OpRenew, Lease: c.lease}
	default:
		r.lease = c.lease
		r.cmd = kv.TxnCommand(dcs.Txn{
			Guards: []dcs.Guard{{Key: dcs.KeyLeader, Absent: true}},
			Writes: []dcs.Write{{Key: dcs.KeyLeader, Value: []byte{byte('0' + i)}, Lease: c.lease}},
		})
	}
	c.out = append(c.out, r)
	if len(c.out) > 3 {
		c.out = c.out[1:] // lost on the way
	}
}

// deliver brings one of the client's requests, in any order, to a node that thinks
// it leads, which stamps it at once.
func (w *world) deliver(i, node int) {
	c, n := &w.clients[i], &w.nodes[node]
	if n.leadership == nil && w.leader >= 0 {
		node = w.leader // most find the one that leads
		n = &w.nodes[node]
	}
	if len(c.out) == 0 || n.leadership == nil {
		return
	}
	at := w.pick(len(c.out), "request")
	r := c.out[at]
	c.out = append(c.out[:at:at], c.out[at+1:]...)
	r.cmd.V, r.cmd.Term, r.cmd.Stamp = kv.Version, n.leadership.term, w.nodeClock(node)-n.leadership.origin
	n.stamped = append(n.stamped, r)
}

// tick is the leader's own, stamped and appended at once.
func (w *world) tick() {
	if w.leader < 0 || w.nodes[w.leader].leadership == nil {
		return
	}
	o := w.nodes[w.leader].leadership
	w.nodes[w.leader].stamped = append(w.nodes[w.leader].stamped, request{client: -1, cmd: kv.Command{
		V: kv.Version, Op: kv.OpTick, Term: o.term, Stamp: w.nodeClock(w.leader) - o.origin, Between: o.between,
	}})
	w.appendAt(w.leader, len(w.nodes[w.leader].stamped)-1)
}

// appendOne appends and applies a stamped command if the node leads now, in whichever term. Otherwise the command is
// lost.
func (w *world) appendOne(node int) {
	if len(w.nodes[node].stamped) == 0 && w.leader >= 0 {
		node = w.leader
	}
	n := &w.nodes[node]
	if len(n.stamped) == 0 {
		return
	}
	w.appendAt(node, w.pick(len(n.stamped), "stamped"))
}

func (w *world) appendAt(node, at int) {
	n := &w.nodes[node]
	r := n.stamped[at]
	n.stamped = append(n.stamped[:at:at], n.stamped[at+1:]...)
	if node != w.leader {
		return
	}
	data, err := r.cmd.Encode()
	if err != nil {
		w.bad = err.Error()
		return
	}
	result := w.machine.Apply(w.term, data)
	w.applied = w.now
	w.checkHeld()
	if r.client < 0 {
		return
	}
	if w.pick(8, "answer lost") > 0 || (r.cmd.Op == kv.OpTxn && result.Class == kv.OK) {
		w.answer(r, result)
	}
}

func (w *world) answer(r request, result kv.Result) {
	c := &w.clients[r.client]
	switch {
	case result.Class != kv.OK && r.cmd.Op != kv.OpTxn && r.lease == c.lease:
		c.holds, c.lease = false, ""
	case result.Class != kv.OK:
	case r.cmd.Op == kv.OpTxn:
		if r.lease == c.lease {
			c.holds = true
		}
	default:
		if r.cmd.Op == kv.OpGrant && c.lease == "" {
			c.lease, c.deadline, c.holds = r.lease, 0, false
		}
		if r.lease == c.lease {
			c.deadline = max(c.deadline, r.sentAt+int64(float64(modelTTL)*(1-w.margin)))
		}
	}
}

// checkHeld checks that a client owns the key until its local lease deadline, so that no other client can acquire it.
func (w *world) checkHeld() {
	holder, _ := w.machine.Value(dcs.KeyLeader)
	for i, c := range w.clients {
		if left := c.deadline - w.clientClock(i); c.holds && left > 0 && holder != string(byte('0'+i)) {
			w.bad = fmt.Sprintf("at %d client %d believes for %d more, and the holder is %q", w.now, i, left, holder)
		}
	}
}

// run returns the number of acquisitions, which proves that the run did something.
func (w *world) run(steps int) (acquisitions events.Revision) {
	for range steps {
		w.step()
		if w.bad != "" {
			break
		}
	}
	return w.machine.Revision()
}

func TestNeverTwoBelieversWithDriftingClocks(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		pick := func(n int, what string) int { return rapid.IntRange(0, n-1).Draw(t, what) }
		w := newWorld(pick, 0.03, faults{drift: 0.01})
		w.run(rapid.IntRange(300, 1500).Draw(t, "steps"))
		if w.bad != "" {
			t.Fatal(w.bad)
		}
	})
}

// hunt runs many long histories from fixed seeds and counts the bad ones.
func hunt(seeds, steps int, margin float64, f faults) (bad int, revisions events.Revision, first string) {
	for seed := range seeds {
		rng := rand.New(rand.NewSource(int64(seed)))
		w := newWorld(func(n int, _ string) int { return rng.Intn(n) }, margin, f)
		revisions += w.run(steps)
		if w.bad != "" {
			bad++
			if first == "" {
				first = fmt.Sprintf("seed %d: %s", seed, w.bad)
			}
		}
	}
	return bad, revisions, first
}

func TestNeverTwoBelieversInLongHistories(t *testing.T) {
	bad, revisions, first := hunt(600, 3000, 0.03, faults{drift: 0.01})
	if bad > 0 {
		t.Errorf("%d of 600 histories had two believers: %s", bad, first)
	}
	if revisions < 3_000 {
		t.Errorf("only %d changes in 600 histories: the model hardly does anything", revisions)
	}
	t.Logf("%d changes in 600 histories", revisions)
}

// The model must be able to see the two mistakes it exists for.
func TestTheModelNoticesAMissingMarginAndAnEarlyOrigin(t *testing.T) {
	noMargin, _, _ := hunt(500, 3000, 0, faults{drift: 0.01})
	if noMargin == 0 {
		t.Error("clocks drift by 1 % and there is no margin, yet no history was bad")
	}
	early, _, _ := hunt(50, 3000, 0.03, faults{originBefore: true})
	if early == 0 {
		t.Error("origins are taken before the barrier, yet no history was bad")
	}
	generous, _, _ := hunt(200, 3000, 0.03, faults{creditAll: true})
	if generous == 0 {
		t.Error("more time is taken off than passed between the terms, yet no history was bad")
	}
	t.Logf("bad histories: %d of 200 with too much taken off", generous)
	t.Logf("bad histories: %d of 500 without a margin, %d of 50 with an early origin", noMargin, early)
}

package fsm

import (
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// What members answer each other.

// ask returns what this member learns about a peer, and the digest of the peer's lease. With askServer, a primary answers
// also without its agent.
func (n *node) ask(name events.NodeName, askServer bool) (out events.Peer, leaseDigest string) {
	out = events.Peer{Name: name, Why: "no answer"}
	if n.w.restClosed {
		return out, ""
	}
	if name == n.w.stranger.Name {
		return n.w.stranger, ""
	}
	for _, other := range n.w.nodes {
		if other.name != name || other.frozen || n.w.apart(n, other) {
			continue
		}
		if other.up {
			out, leaseDigest = other.answer(n.s.Settings.TTL)
		}
		if p := other.pg; !out.Reachable && askServer && p.writable() {
			out.Reachable, out.Primary, out.Timeline, out.Position, out.AtLeast = true, true, p.branch.number, p.lsn, false
		}
	}
	return out, leaseDigest
}

// answer is what this member's agent says of itself, as a member with that ttl reads it.
func (n *node) answer(ttl time.Duration) (events.Peer, string) {
	probe := new(n.pg.observe())
	if n.pg.muted() || n.w.busy && n.w.pick(3) == 0 { // its server was too slow to answer
		probe = nil
	} else if n.w.without == ruleReplayed {
		probe.Replaying = false
	}
	out, leaseDigest, err := Shipped.Ask(&n.s, probe, n.w.now, n.w.wall(), ttl)
	if err != nil {
		n.w.fail("the answer of %s is unreadable: %v", n.name, err)
	}
	return out, leaseDigest
}

// tags returns the tags of a member whose file has this JSON for them.
func tags(configured string) events.Tags { return dcs.DecodeTags([]byte(configured)) }

func (n *node) probe(o Ordered, a ProbePeers) {
	for _, p := range a.Peers {
		peer, _ := n.ask(p.Name, p.Postgres != nil)
		n.take(events.PeerObserved{ID: o.ID, Peer: peer})
	}
	n.finished(o, events.Done, events.Result{})
}

func (n *node) askPosition(o Ordered, a AskPosition, until events.Instant) {
	p, leaseDigest := n.ask(a.Name, false)
	p = Shipped.Candidate(&n.s, p, leaseDigest)
	switch {
	case a.Met(p):
		n.finished(o, events.Done, events.Result{Position: p.Position})
	case n.w.now >= until:
		n.finished(o, events.Unavailable, events.Result{})
	default:
		n.later(10*time.Millisecond, func() { n.askPosition(o, a, until) })
	}
}

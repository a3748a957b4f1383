package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
)

// What members answer each other.

// answer is what a peer says of itself. With askServer, a primary answers also without its agent.
func (n *node) answer(name events.NodeName, askServer bool) events.Peer {
	out := events.Peer{Name: name, Why: "no answer"}
	if n.w.restClosed {
		return out
	}
	if name == n.w.stranger.Name {
		return n.w.stranger
	}
	for _, other := range n.w.nodes {
		p := other.pg
		if other.name != name || other.frozen || n.w.apart(n, other) {
			continue
		}
		if !other.up {
			if askServer && p.writable() {
				return events.Peer{Name: name, Reachable: true, Primary: true, Timeline: p.branch.number, Position: p.lsn}
			}
			continue
		}
		out = events.Peer{Name: name, Answered: true}
		out.Tags = events.Tags{FailoverPriority: max(other.set.Tags.FailoverPriority, 1), NoFailover: other.set.Tags.NoFailover}
		out.Tags.NoFailover = out.Tags.NoFailover || other.s.Configuration.Willing
		out.Term, out.SyncSeen, out.Arrived = other.s.Term(), other.s.SyncSeen(), other.s.StoreEpoch()
		if p.branch == nil || p.fresh {
			out.AtLeast, out.NoData = true, true
			return out
		}
		out.Timeline, out.Position, out.Detached, out.DataID, out.System = p.branch.number, p.lsn, other.s.Detached(), p.id, p.system
		out.OwnTimeline, out.LeftHistoryAt = other.s.VotesFromOwnTimeline(), other.s.LeftHistoryAt()
		switch {
		case p.muted(), n.w.busy && n.w.pick(3) == 0: // its server was too slow to answer
			out.Position, out.Timeline, out.AtLeast = 0, 0, true
		case !p.running || !p.ready: // its agent reports the position in the control file
			out.Position, out.AtLeast, out.Yields = p.vouched, p.signal || p.vouched != p.lsn, other.s.Yields
		case p.replaying():
			out.Reachable, out.Position, out.AtLeast = true, p.vouched, n.w.without != ruleReplayed
		default:
			out.Reachable, out.Primary = true, !p.recovery
		}
	}
	return out
}

func (n *node) probe(o Ordered, a ProbePeers) {
	for _, p := range a.Peers {
		n.take(events.PeerObserved{ID: o.ID, Peer: n.answer(p.Name, p.Postgres != nil)})
	}
	n.finished(o, events.Done, events.Result{})
}

func (n *node) askPosition(o Ordered, a AskPosition, until events.Instant) {
	p := n.answer(a.Name, false)
	switch {
	case a.Met(p):
		n.finished(o, events.Done, events.Result{Position: p.Position})
	case n.w.now >= until:
		n.finished(o, events.Unavailable, events.Result{})
	default:
		n.later(10*time.Millisecond, func() { n.askPosition(o, a, until) })
	}
}

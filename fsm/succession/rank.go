package succession

import (
	"cmp"

	"github.com/pgregent/regent/events"
)

// LittleWAL is an amount of WAL that takes only a moment to replay, or to checkpoint.
const LittleWAL = 1 << 20

// headStarts order this member and a peer with the same WAL. The first row that is not 0 decides; positive: the peer goes first.
// All members read the same keys, and so agree on the order.
var headStarts = []row[func(*Race, events.Peer) int]{
	{"no failed promotion", "S57", func(r *Race, _ events.Peer) int { return cmp.Compare(r.Failures, 0) }},
	{"fewer missing slots", "S57", func(r *Race, p events.Peer) int { return cmp.Compare(r.missingSlots(r.Self), r.missingSlots(p.Name)) }},
	{"the wanted site", "S57", func(r *Race, p events.Peer) int { return compareFlags(r.inWantedSite(p.Name), r.inWantedSite(r.Self)) }},
	{"much less to replay", "S57", func(r *Race, p events.Peer) int { return servesSooner(p.Replayed, r.Postgres.Replayed) }},
	{"failover_priority", "S57", func(r *Race, p events.Peer) int {
		return cmp.Compare(p.Tags.FailoverPriority, r.Settings.Tags.FailoverPriority)
	}},
	{"replay not blocked", "S57", func(r *Race, p events.Peer) int {
		return compareFlags(r.Postgres.ReplayBlockedBy != "", p.ReplayBlocked)
	}},
	// With primary_start_timeout 0 a crash is to cause a failover, even if recovery ends before the race does.
	{"not the crashed leader", "S57", func(r *Race, p events.Peer) int {
		failsOver := r.Settings.PrimaryStartTimeout == 0
		return compareFlags(failsOver && r.Self == r.Last.Leader, failsOver && p.Name == r.Last.Leader)
	}},
	{"name", "S57", func(r *Race, p events.Peer) int { return cmp.Compare(r.Self, p.Name) }},
}

// Outranked reports whether a peer with the same WAL gets a head start. The member that an operator asked for gives none.
func (r *Race) Outranked() (bool, string) {
	for _, p := range r.Peers {
		if r.Request.Candidate != r.Self && r.peerIsEqual(p) && firstDifference(headStarts, r, p) > 0 {
			return true, string(p.Name) + " has the same position and goes first"
		}
	}
	return false, "no peer of equal position goes first"
}

// peerIsEqual reports whether the peer could lead just as well as this member.
func (r *Race) peerIsEqual(p events.Peer) bool {
	level := p.Position == r.Position && p.Timeline == r.Postgres.Timeline
	if !p.Reachable || p.Primary || !level {
		return false
	}
	mayLead := p.MayLead() && !r.barredByKeys(p.Name) && !r.PeerReplaced(p)
	standsBack := r.promotionFailed(p.Name) && r.Failures == 0 // after a failed promotion, unless this member's has failed too (S54)
	return mayLead && !standsBack
}

// successor is a member that a leader could hand over to.
type successor struct {
	key               events.Member
	flushed, replayed events.LSN
	// backlog is how much more it has to replay than the successor that is furthest; 0 if that is little.
	backlog events.LSN
	// inSite is set if it is in the site that should get the leader lock.
	inSite bool
	// keepsUp is set if no successor has more WAL, or if it streams, from the leader or through another member.
	keepsUp bool
}

// preferences order a leader's successors. The first row that is not 0 decides, and a negative result puts a first. The
// member that gets the leader lock has received all WAL by then. So the WAL left to replay and the priority matter
// more than the flushed position, which differs by chance while clients write.
var preferences = []row[func(a, b *successor) int]{
	{"no failed promotion", "S57", func(a, b *successor) int { return compareFlags(a.key.Unfit != "", b.key.Unfit != "") }},
	{"fewer missing slots", "S57", func(a, b *successor) int { return cmp.Compare(MissingSlots(a.key), MissingSlots(b.key)) }},
	{"the wanted site", "S57", func(a, b *successor) int { return compareFlags(b.inSite, a.inSite) }},
	{"much less to replay", "S57", func(a, b *successor) int { return cmp.Compare(a.backlog, b.backlog) }},
	{"keeps up", "S57", func(a, b *successor) int { return compareFlags(b.keepsUp, a.keepsUp) }},
	{"failover_priority", "S57", func(a, b *successor) int {
		return cmp.Compare(b.key.Tags.FailoverPriority, a.key.Tags.FailoverPriority)
	}},
	{"more flushed", "S57", func(a, b *successor) int { return cmp.Compare(b.flushed, a.flushed) }},
	{"more replayed", "S57", func(a, b *successor) int { return cmp.Compare(b.replayed, a.replayed) }},
	{"name", "S57", func(a, b *successor) int { return cmp.Compare(a.key.Name, b.key.Name) }},
}

func firstDifference[A, B any](table []row[func(A, B) int], a A, b B) int {
	for _, row := range table {
		if order := row.check(a, b); order != 0 {
			return order
		}
	}
	return 0
}

// inWantedSite reports whether the member is in the site that a switchover asks for, or else in that of the last leader.
func (r *Race) inWantedSite(n events.NodeName) bool {
	m, _ := r.View.Member(n)
	return cmp.Or(r.Request.Site, r.View.Status.CurrentSite).Same(m.Site)
}

func (s Situation) missingSlots(n events.NodeName) int {
	m, _ := s.View.Member(n)
	return MissingSlots(m)
}

// servesSooner compares two replay positions: positive if a is clearly further, 0 if they are close or one isn't known.
func servesSooner(a, b events.LSN) int {
	if a == 0 || b == 0 || max(a, b)-min(a, b) <= LittleWAL {
		return 0
	}
	return cmp.Compare(a, b)
}

// compareFlags orders false before true.
func compareFlags(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	default:
		return -1
	}
}

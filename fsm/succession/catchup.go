package succession

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
)

// A member may have more WAL than any that can lead: it is tagged nofailover, or cut off from the store. Its WAL is streamed from it
// before another member leads (S28).

// CanFetch reports whether the peer has WAL that this member lacks and can get from it. Both are standbys on one timeline, so the
// peer's WAL goes on where this member's ends.
func (r *Race) CanFetch(p events.Peer) bool { return r.peerContinuesWAL(p) && !r.Complete() }

func (r *Race) peerContinuesWAL(p events.Peer) bool {
	_, known := r.upstream(p.Name)
	ahead := p.Timeline == r.Postgres.Timeline && p.Position > r.Position
	sameHistory := ahead && !r.Wrote // WAL of its own would not be continued by the peer's
	return known && exactStandby(p) && sameHistory
}

// levelWithin is for how long from the beginning of its race a member tries to spare a peer the rewind.
const levelWithin = 3 * time.Second

// levelsWith reports whether this member first fetches unacknowledged WAL that an asynchronous standby has. Without that WAL the
// standby would diverge, and in strict mode commits would block until it is rewound.
func (r *Race) levelsWith(p events.Peer) (bool, string) {
	justBegun := r.Since != 0 && r.Now.Sub(r.Since) < levelWithin
	wouldDiverge := r.Outsider(p.Name) && r.peerContinuesWAL(p) && r.Complete()
	return r.Settings.SyncStrict && justBegun && wouldDiverge,
		fmt.Sprintf("%s has WAL up to %s, which this member fetches first, so that it can follow without a rewind", p.Name, p.Position)
}

func (r *Race) upstream(n events.NodeName) (events.Upstream, bool) {
	m, _ := r.member(n)
	return m.Upstream()
}

// PassedOver reports that the peer will not lead: it may not, or an operator has chosen this member in synchronous mode.
func (r *Race) PassedOver(p events.Peer) bool { return !p.MayLead() || r.Chosen() && r.Sync }

// FetchesFirst reports whether the peer will not lead, so that its WAL has to be streamed from it first. That ends when
// no WAL has arrived for ComebackWait.
func (r *Race) FetchesFirst(p events.Peer) (bool, string) {
	idle := min(r.FreeFor, r.Now.Sub(r.GainedAt))
	if r.Chosen() {
		idle = min(idle, r.Now.Sub(r.RequestedAt))
	}
	if !r.PassedOver(p) || !r.CanFetch(p) || idle >= r.ComebackWait() {
		return false, ""
	}
	if p.MayLead() {
		return true, fmt.Sprintf("%s has WAL up to %s, which this member fetches first", p.Name, p.Position)
	}
	return true, fmt.Sprintf("%s may not lead, but has WAL up to %s, which this member fetches first", p.Name, p.Position)
}

// Source is the member to stream from: the one that is furthest ahead and doesn't take the leader lock. One that may lead is first
// given time for that. Empty: there is none.
func (r *Race) Source() (events.NodeName, events.Upstream) {
	var from events.Peer
	for _, p := range r.Peers {
		willNotLead := r.PassedOver(p) || r.BehindSince != 0 && r.Now.Sub(r.BehindSince) >= r.ComebackWait()/4
		levels, _ := r.levelsWith(p)
		if (levels || willNotLead && r.CanFetch(p)) && p.Position > from.Position {
			from = p
		}
	}
	up, _ := r.upstream(from.Name)
	return from.Name, up
}

// peerWaitedOut reports whether the peer has been waited for long enough, and its additional WAL is within
// maximum_lag_on_failover. Its promotion has failed, or it doesn't take the leader lock for another reason. It may be
// cut off from the store.
func (r *Race) peerWaitedOut(p events.Peer) bool {
	lost := int64(p.Position) - int64(r.Position)
	idle := r.BehindSince != 0 && r.Now.Sub(r.BehindSince) >= r.ComebackWait()
	failed := r.promotionFailed(p.Name) && r.Now.Sub(r.LeaderSince) >= r.ComebackWait()
	return lost <= r.Settings.MaximumLagOnFailover && (idle || failed)
}

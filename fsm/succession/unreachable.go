package succession

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// A peer that is unreachable, or can't report its position yet, may have more WAL than any that answers (S25 to S27). A
// member that streamed until the leader died does not wait for it, because it lacks only WAL that was in transit. Every
// other member waits, for a time that is counted from when the leader lock became free. After a planned stop the wait
// has no timeout (S34).

// Complete reports whether no member can have more acknowledged commits than this one. It has all WAL that the last
// leader wrote before its clean shutdown, or all WAL that the leader's commits waited for. A store that is behind
// proves neither, since another member may have led since.
func (r *Race) Complete() bool {
	if r.hasFinalLSN() && !r.storeOutdated() {
		return true
	}
	return r.Sync && r.Elected() && !r.syncKeyDoubted()
}

// hasFinalLSN reports whether this member has the last leader's final LSN. Its position proves that only on that leader's
// history. A server that was promoted by hand gets beyond the LSN with WAL of its own.
func (r *Race) hasFinalLSN() bool {
	f, timeline := r.View.Status.Final, r.Postgres.Timeline
	if f == nil {
		return false
	}
	if r.restoredWhole() && r.Sync {
		return true
	}
	if r.Position < f.LSN || timeline < f.Timeline || f.Open {
		return false
	}
	return quorum.Has(f.Holders, r.Self) || !r.Wrote && timeline <= max(f.Timeline, r.View.History.Timeline())
}

// Awaits reports whether the peer is waited for because its exact position isn't known, and until when.
func (r *Race) Awaits(p events.Peer) (bool, string) {
	limit, why := r.TimeoutFor(p)
	if limit == 0 || r.FreeFor >= limit {
		return false, ""
	}
	until := time.Unix(0, r.FreeWall).Add(limit).UTC().Format("15:04:05")
	return true, fmt.Sprintf("%s %s: waiting for it until %s UTC, or until an operator fails over to a named member", p.Name, why, until)
}

// WaitsForSilence reports whether this member waits because the positions of others are unknown, and not because they are known to
// be ahead.
func (r *Race) WaitsForSilence() bool {
	few, _ := r.TooFewAnswer()
	stray, _ := r.Stray()
	unwritten, _ := r.awaitsWriteBack()
	elsewhere, _ := r.clusterElsewhere()
	if few || stray { // a primary may run that the store has lost, or never knew
		return true
	}
	if unwritten || elsewhere { // a peer has yet to write back, or uses another store
		return true
	}
	return slices.ContainsFunc(r.Peers, r.UnheardOf) || slices.ContainsFunc(r.Peers, func(p events.Peer) bool {
		waits, _ := r.Awaits(p)
		unproven, _ := r.Unproven(p)
		return waits || unproven
	})
}

// TimeoutFor is how long the peer is waited for, counted from when the leader lock became free, and why (S26).
func (r *Race) TimeoutFor(p events.Peer) (time.Duration, string) {
	f := r.View.Status.Final
	known, yields := r.isKnownMember(p.Name), r.peerYields(p)
	silent := !p.Reachable && !p.Answered
	noCluster := !r.Last.Known && r.View.Initialize.Version == 0
	wasStarting := r.hasMemberKey(p.Name) && slices.Contains(r.Awaited, p.Name)
	switch {
	case p.Reachable && !p.AtLeast, r.Complete(), !p.MayLead(), r.barredByTags(p.Name), r.sawHandOver(p):
		return 0, ""
	case !p.Answered && r.keyShowsNoMore(p.Name), r.beingCopied(p):
		return 0, ""
	case r.Restarted && !r.Behind(p): // in maintenance mode a stopped peer stays so
		return 0, ""
	case p.NoData && noCluster: // nothing suggests that it ever had data
		return 0, ""
	case p.NoData && (!known || r.Lasted):
		return 0, ""
	case p.NoData:
		return r.ComebackWait(), "has no data of this cluster, perhaps because its volume is not mounted yet"
	case f != nil && quorum.Has(f.Holders, p.Name):
		return r.RecoveryWait(), fmt.Sprintf("has all WAL of the last leader, up to %s, and this member doesn't", f.LSN)
	case known && r.storeOutdated():
		return r.RecoveryWait(), "has not reported its WAL position, and the DCS has lost the cluster's keys"
	case silent && r.Lasted && wasStarting:
		return r.ComebackWait(), "was starting a moment ago, and still has its key in the DCS"
	case silent && (!known || r.Lasted): // a member that streamed until the end lacks only WAL that was in transit
		return 0, ""
	case silent && r.keyMayLead(p.Name):
		return r.RecoveryWait(), "doesn't answer but still has its key in the DCS, and may have WAL that this member lacks"
	case silent:
		return r.ComebackWait(), "doesn't answer, and may have WAL that this member lacks"
	case !r.Behind(p) && yields: // its server is not about to come back, and is not known to have more
		return 0, ""
	case !r.Behind(p) && r.Lasted && !p.AtLeast:
		return 0, ""
	case r.Behind(p) && (yields || r.Lasted):
		return r.ComebackWait(), fmt.Sprintf("has WAL up to %s on timeline %d, and its PostgreSQL is not up", p.Position, p.Timeline)
	case r.Lasted && !r.ranUntilTheEnd(p.Name):
		return 0, ""
	case r.Lasted:
		return r.ComebackWait(), "is recovering, and can't say yet how far its WAL goes"
	case r.Behind(p) || r.Last.Position > r.Position:
		return r.RecoveryWait(), "is recovering, and may have WAL that this member is known to lack"
	case r.ranUntilTheEnd(p.Name): // also one that serves reads while it replays its own WAL
		return r.RecoveryWait(), "was running until the last leader stopped, and can't say yet how far its WAL goes"
	default:
		return r.ComebackWait(), "can't say yet how far its WAL goes"
	}
}

// beingCopied reports whether the peer is waiting for a copy of the data, and so has no WAL of its own. It says so, or it had no
// data when this member led, and nobody has been promoted since.
func (r *Race) beingCopied(p events.Peer) bool {
	hadNoData := slices.ContainsFunc(r.Last.Members, func(m events.Member) bool { return m.Name == p.Name && m.Role == "uninitialized" })
	ledLast := r.Last.Leader == r.Self && r.View.History.Timeline() <= r.Postgres.Timeline && !r.storeOutdated()
	return p.State == "creating replica" && !r.Behind(p) || hadNoData && ledLast && (p.NoData || !p.Answered)
}

// sawHandOver reports whether the peer has shut down for a switchover, and this member has streamed all its WAL, up to the
// shutdown checkpoint. That stands in for the final LSN, which a Patroni doesn't publish.
func (r *Race) sawHandOver(p events.Peer) bool {
	switchesOver := r.Request.Leader == p.Name && r.Last.Leader == p.Name
	streamedShutdown := r.Lasted && r.Postgres.AtShutdown
	// That could be an earlier shutdown, after which the peer wrote more. But a leader publishes its position before it begins a
	// switchover, and that position would then lie beyond this member's.
	st := r.View.Status
	isLastShutdown := st.Optime != 0 && st.Optime < r.Position && st.Final == nil && !r.Behind(p)
	return switchesOver && streamedShutdown && isLastShutdown && !r.storeOutdated()
}

// keyShowsNoMore reports whether the member's key has its exact position in this race, and that is not ahead.
func (r *Race) keyShowsNoMore(n events.NodeName) bool {
	m, _ := r.View.Member(n)
	// A mark from before the last leader's writes would show a position that has grown since.
	ofThisRace := m.ExactUnder == r.View.Status.Version+1 && !r.storeOutdated()
	hasPosition := m.XLogLocation != 0 && m.Timeline != 0
	ahead := m.Timeline > r.Postgres.Timeline || r.Behind(events.Peer{Position: m.XLogLocation, Timeline: m.Timeline})
	return ofThisRace && hasPosition && !ahead
}

// keyMayLead reports whether the member has a key, which doesn't say that it is empty or barred.
func (r *Race) keyMayLead(n events.NodeName) bool {
	m, there := r.View.Member(n)
	return there && m.Role != "uninitialized" && m.Barred == ""
}

// peerYields reports that the peer's server is not about to come back: it says so, or it is down after a failed promotion.
func (r *Race) peerYields(p events.Peer) bool {
	downAfterFailure := r.promotionFailed(p.Name) && !p.Reachable
	return p.Yields != "" || downAfterFailure && r.Lasted
}

// ranUntilTheEnd reports whether the member was the last leader, or published that its server was running under that
// leader. A member that was already down can't have more WAL than a replica that kept streaming.
func (r *Race) ranUntilTheEnd(n events.NodeName) bool {
	return n == r.Last.Leader || slices.ContainsFunc(r.Last.Members, func(m events.Member) bool { return m.Name == n && m.State == "running" })
}

// isKnownMember reports whether this is a member now, or was one when the cluster last had a leader.
func (r *Race) isKnownMember(n events.NodeName) bool {
	return r.hasMemberKey(n) || slices.ContainsFunc(r.Last.Members, func(m events.Member) bool { return m.Name == n })
}

// hasMemberKey reports whether the member's key is in the store, so that its agent lives, or has died within the ttl.
func (r *Race) hasMemberKey(n events.NodeName) bool {
	_, there := r.View.Member(n)
	return there
}

// barredByTags reports whether the tags that the member last published keep it from leading.
func (r *Race) barredByTags(n events.NodeName) bool {
	m, _ := r.member(n)
	return m.Tags.NoFailover
}

// LacksPlannedEnd reports whether the last leader had a planned stop, and this member lacks the end of its WAL. It can
// lead only after getting that WAL, or by an operator's failover to it.
func (r *Race) LacksPlannedEnd() (bool, string) {
	f := r.View.Status.Final
	if f == nil || !f.Planned || r.Chosen() {
		return false, ""
	}
	if r.hasFinalLSN() || r.Complete() || quorum.Has(f.Holders, r.Self) {
		return false, ""
	}
	if slices.ContainsFunc(r.AnsweringHolders(), func(p events.Peer) bool { return !r.Behind(p) }) {
		return false, ""
	}
	what := fmt.Sprintf("wrote WAL up to %s, which this member lacks", f.LSN)
	if f.Open {
		what = "could not tell where its WAL ends"
	}
	return true, fmt.Sprintf("the last leader had a planned shutdown and %s; waiting for %s, or for an operator's failover to a named member",
		what, quorum.Join(f.Holders, " or "))
}

// AnsweringHolders returns the peers that had all of the last leader's WAL, and have reported their exact position now.
func (r *Race) AnsweringHolders() []events.Peer {
	f := r.View.Status.Final
	return slices.DeleteFunc(slices.Clone(r.Peers), func(p events.Peer) bool {
		return f == nil || !quorum.Has(f.Holders, p.Name) || !hasExactPosition(p)
	})
}

// AwaitsPlannedEnd reports that this member lacks that WAL, and no peer answers that has it.
func (r *Race) AwaitsPlannedEnd() bool {
	lacks, _ := r.LacksPlannedEnd()
	return lacks && len(r.AnsweringHolders()) == 0
}

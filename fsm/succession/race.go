package succession

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// Race is what a member knows when its peers have answered.
type Race struct {
	Situation
	// Peers are the answers of the last round, and AskedUnder is the version of the sync key when that began.
	Peers      []events.Peer
	AskedUnder events.Revision
	// Awaited are the peers that answered in earlier rounds, and were waited for.
	Awaited []events.NodeName

	// Unlocked is set if the leader lock is known to be free. FreeFor is for how long, and FreeWall since when, in Unix nanoseconds.
	Unlocked bool
	FreeFor  time.Duration
	FreeWall int64
	// LeaderSince and RequestedAt are when the leader key and the failover key were first seen as they are.
	LeaderSince, RequestedAt events.Instant
	// BehindSince is since when only members that are ahead keep this one from leading; 0: that isn't so.
	BehindSince events.Instant
	// GainedAt is when WAL last came from such a member.
	GainedAt events.Instant
	// Since is when this member began to race, or 0 in a forecast.
	Since events.Instant

	// Lasted is set if the local server streamed until the last leader stopped, or was the last primary itself. It then lacks at
	// most the WAL that was in transit.
	Lasted bool
	// Wrote is set if it may have WAL that no leader has written.
	Wrote bool
	// Voted is set once it is detached, and has committed itself to stay so (S31).
	Voted bool
	// Failures counts this member's failed promotions since the last one that succeeded.
	Failures int

	Last LastCluster
	// Forgotten is set if this member knows that the store is outdated: it has lost the cluster, or its later terms.
	Forgotten bool
	// Arrived is the DCS migration that led to this store. Versions of keys compare only within one store.
	Arrived string
	// Orphan is a primary that may be running without an agent, or nil.
	Orphan *events.Member
	// UnnamedUpstream is set if the data is a standby's, and its files don't say of which server.
	UnnamedUpstream bool
	// FromBackup is set if an operator has set the data up to end its recovery, and no member has led since.
	FromBackup bool
}

// LastCluster is what a member remembers of the last time that the cluster had a leader.
type LastCluster struct {
	// Known is set if it remembers any cluster.
	Known bool
	// Leader led, and Position is the last one that it published.
	Leader   events.NodeName
	Position events.LSN
	// Members are the other members. Departed had left by a clean shutdown before.
	Members, Departed []events.Member
}

// MustDefer reports whether this member must leave the leader lock to another one, or to nobody, and why.
func (r *Race) MustDefer() (bool, string) {
	switch _, _, why := r.objection(); {
	case why != noObjection:
		return true, why
	case r.Request.Candidate == r.Self:
		return false, "an operator asked for this member"
	default:
		return false, "no member that answered is ahead"
	}
}

type (
	raceRow = waitRow[func(*Race) (bool, string)]
	peerRow = waitRow[func(*Race, events.Peer) (bool, string)]
)

// commitsAtRisk are the waits that no timeout ends, because acknowledged commits would be lost.
var commitsAtRisk = []raceRow{
	{"votes", "S31", failoverOr(syncMembers), (*Race).LacksVotes},
	{"planned stop", "S34", failoverOr(finalHolders), (*Race).LacksPlannedEnd},
	{"outdated sync key", "S29", failoverOr(maybeAhead), (*Race).OutdatedKey},
}

// requestedPeer leaves the lock to the peer that an operator asked for. A failover may cost what that peer lacks. A switchover
// guarantees that nothing is lost, so positions count above the request.
var requestedPeer = []peerRow{
	{"can't be switched to", "S30 S31 S36", noWait, func(r *Race, p events.Peer) (bool, string) {
		if r.Request.Leader == "" { // a failover overrides these (S56)
			return false, noObjection
		}
		return r.barredByKeys(p.Name) || r.Outvoted(p) || r.PeerReplaced(p), noObjection
	}},
	{"its promotion failed", "S54", noWait, func(r *Race, p events.Peer) (bool, string) { return r.promotionFailed(p.Name), noObjection }},
	{"requested", "S56", failoverOr(thatPeer), func(r *Race, p events.Peer) (bool, string) {
		m, _ := r.View.Member(p.Name)
		excused := m.Misconfigured && !p.Barred && r.failsOverTo(p.Name)
		healthy := p.Reachable && (p.MayLead() || excused)
		requested := r.Request.Candidate == p.Name && p.Name != r.Self
		// A switchover must lose nothing, so its candidate goes first only with all WAL.
		mayGoFirst := r.Request.Leader == "" || r.peerHasAllWAL(p)
		return requested && healthy && mayGoFirst, "an operator asked for " + string(p.Name) + ", which is healthy"
	}},
}

// betterPeer finds a peer that is a primary, has more WAL, or may have.
var betterPeer = []peerRow{
	{"fetch before a synchronous failover", "S28", fetched, func(r *Race, p events.Peer) (bool, string) {
		fetch, why := r.FetchesFirst(p)
		return fetch && r.Chosen() && r.Sync, why
	}},
	{"spare a rewind in strict mode", "S28", fetched, (*Race).levelsWith},
	{"the last leader returns", "S57", until("within a ttl"), (*Race).leaderReturns},
	// The peer can't lead, or its additional WAL was never acknowledged.
	{"doesn't count", "S12 S30 S31 S36", noWait, func(r *Race, p events.Peer) (bool, string) {
		if p.Primary { // it bars every promotion, whatever the keys say (S55)
			return false, noObjection
		}
		cannotLead := r.barredByKeys(p.Name) || r.PeerReplaced(p) || r.Outvoted(p)
		return cannotLead || r.FormerLeader(p), noObjection
	}},
	{"awaited", "S25 S26", deadlineOr(thatPeer), func(r *Race, p events.Peer) (bool, string) {
		waits, why := r.Awaits(p)
		return waits && !r.Chosen(), why
	}},
	{"upstream may be a primary", "S29", upstreamGone, func(r *Race, p events.Peer) (bool, string) {
		unproven, why := r.Unproven(p)
		return unproven && !r.Chosen(), why
	}},
	{"unreachable", "S26", noWait, func(_ *Race, p events.Peer) (bool, string) { return !p.Reachable, noObjection }},
	{"primary of another cluster", "S71", failoverIf("Check scope and namespace of SELF and of PEER. If they are to be two clusters"),
		func(r *Race, p events.Peer) (bool, string) {
			why := fmt.Sprintf("Primary (%s) is still alive, but seems to be another cluster's: %s", p.Name, p.Foreign)
			return p.Primary && p.Foreign != "", reasonIf(!r.Chosen(), why)
		}},
	{"living primary", "S55", primaryGone, func(_ *Race, p events.Peer) (bool, string) {
		return p.Primary, "Primary (" + string(p.Name) + ") is still alive"
	}},
	{"failover to this member", "S56", noWait, func(r *Race, _ events.Peer) (bool, string) { return r.Chosen(), noObjection }},
	{"fetch", "S28", fetched, (*Race).FetchesFirst},
	{"may not lead", "S53 S54", noWait, func(_ *Race, p events.Peer) (bool, string) { return !p.MayLead(), noObjection }},
	{"switchover from this member", "S56", failoverOr(thatPeer), func(r *Race, p events.Peer) (bool, string) {
		toAnyOther := r.Request.Leader == r.Self && r.Request.Candidate == ""
		return toAnyOther && !r.promotionFailed(p.Name) && r.peerHasAllWAL(p),
			fmt.Sprintf("an operator asked for another leader than %s, and %s can take over", r.Self, p.Name)
	}},
	// The peer's additional WAL is lost, within the limit that the operator has set.
	{"waited for long enough", "S55", noWait, func(r *Race, p events.Peer) (bool, string) { return r.peerWaitedOut(p), noObjection }},
	// The peer's lag keeps it from leading, whatever its timeline, so a wait for it would never end. In synchronous mode
	// it may lead, but has no further acknowledged commits.
	{"lagging", "S53", noWait, func(r *Race, p events.Peer) (bool, string) { return r.exceedsMaximumLag(p.Position), noObjection }},
	{"promoted by hand", "S55", noWait, (*Race).passesFork},
	{"beyond this member's fork", "S55", failoverOr(thatPeer), (*Race).forkedBefore},
	{"later timeline", "S55", failoverOr(thatPeer), func(r *Race, p events.Peer) (bool, string) {
		return p.Timeline > r.Postgres.Timeline && r.Postgres.Timeline != 0,
			fmt.Sprintf("%s is on timeline %d, this member on %d", p.Name, p.Timeline, r.Postgres.Timeline)
	}},
	{"ahead", "S16 S55", failoverOr(thatPeer), func(r *Race, p events.Peer) (bool, string) {
		return r.Behind(p), fmt.Sprintf("Wal position of %s is ahead of my wal position (%s, %s)", p.Name, p.Position, r.Position)
	}},
}

// ownStanding is asked when no peer is better.
var ownStanding = []raceRow{
	{"requested", "S56", noWait, func(r *Race) (bool, string) { return r.Request.Candidate == r.Self, noObjection }},
	{"write-back", "S29", until("within two ttl"), (*Race).awaitsWriteBack},
	{"the cluster is elsewhere", "S71", failoverIf("Give all members the same DCS and namespace. If SELF is to be a cluster of its own"),
		(*Race).clusterElsewhere},
	{"too few answer", "S29", failoverOr(maybeAhead), (*Race).TooFewAnswer},
	{"unnamed upstream", "S29", upstreamGone, (*Race).Stray},
	{"maximum_lag_on_failover", "S53", failoverOr(maybeAhead), func(r *Race) (bool, string) {
		return r.TooFarBehind(r.Self, r.Position),
			fmt.Sprintf("My wal position exceeds maximum replication lag (%d bytes behind)", r.lag(r.Position))
	}},
	{"check_timeline", "S53", failoverOr(maybeAhead), func(r *Race) (bool, string) {
		mine, known := r.Postgres.Timeline, r.View.History.Timeline()
		older := mine != 0 && mine < known
		return r.Settings.CheckTimeline && !r.StandbyCluster && older,
			fmt.Sprintf("My timeline %d is behind last known cluster timeline %d", mine, known)
	}},
}

// objection asks the four tables in turn, those about peers for each peer. It returns the first objection, with its row's ending
// and the peer that it is about.
func (r *Race) objection() (ending, events.Peer, string) {
	if ends, why := r.first(commitsAtRisk); why != noObjection {
		return ends, events.Peer{}, why
	}
	for _, table := range [][]peerRow{requestedPeer, betterPeer} {
		for _, p := range r.Peers {
			if ends, why := r.firstFor(table, p); why != noObjection {
				return ends, p, why
			}
		}
	}
	ends, why := r.first(ownStanding)
	return ends, events.Peer{}, why
}

// first returns the ending and the reason of the first row that applies.
func (r *Race) first(table []raceRow) (ending, string) {
	for _, row := range table {
		if applies, why := row.check(r); applies {
			return row.ends, why
		}
	}
	return noWait, noObjection
}

// firstFor is the same for a table about a peer.
func (r *Race) firstFor(table []peerRow, p events.Peer) (ending, string) {
	for _, row := range table {
		if applies, why := row.check(r, p); applies {
			return row.ends, why
		}
	}
	return noWait, noObjection
}

// LivingPrimary is a peer that answered as a primary; empty: none did.
func LivingPrimary(peers []events.Peer) events.NodeName {
	for _, p := range peers {
		if p.Reachable && p.Primary {
			return p.Name
		}
	}
	return ""
}

// member is the last key that is known of another member with a REST API, also if the store has lost it.
func (r *Race) member(n events.NodeName) (events.Member, bool) {
	for _, list := range [][]events.Member{r.View.Members, r.Last.Members, r.Last.Departed} {
		if i := slices.IndexFunc(list, func(m events.Member) bool { return m.Name == n && n != r.Self && m.APIURL != "" }); i >= 0 {
			return list[i], true
		}
	}
	return events.Member{}, false
}

package succession

import (
	"cmp"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// Situation is what every decision about the next leader starts from. What it points to is only read.
type Situation struct {
	Self     events.NodeName
	Now      events.Instant
	Settings *events.Settings
	View     *events.ClusterView
	// Postgres is the local server, and Position how far its WAL goes.
	Postgres *events.PostgresState
	Position events.LSN
	// Request is the switchover or failover request that is due now; zero: there is none.
	Request events.FailoverRequest
	// Sync is set while only the members in the sync key may lead.
	Sync bool
	// SyncData is the sync key's record of data directories. This member's own write may be newer than View.
	SyncData       []events.SyncData
	StandbyCluster bool
	// Resumes is set for the last leader if it may lead again although it can't apply the dynamic configuration (S54).
	Resumes bool
	// Misconfigured is set if this member has the tag nofailover only because it can't apply the dynamic configuration.
	Misconfigured bool
	// RanAsPrimary is set if the data may have WAL that no leader has written.
	RanAsPrimary bool
	// WonUnder is the last leader's final LSN, if this member has removed that from the store by taking the leader lock.
	WonUnder *events.FinalPosition
	// Doubted is set if the store has a final LSN, but is known to be outdated.
	Doubted bool
	// Restarted is set while an operator waits for the start of the last leader's stopped primary in maintenance mode (S11).
	Restarted bool
	// PatroniLed is set if the last leader is known to have run Patroni.
	PatroniLed bool
}

// row is one line of a table. Its check reports whether the row applies, and if so the reason, for the journal and the operator.
type row[Check any] struct {
	name string
	// rules are numbers in docs/dev/SAFETY.md, separated by spaces.
	rules string
	check Check
}

// noObjection is the reason of a row that ends its table without barring this member.
const noObjection = ""

// Chosen reports whether an operator has asked for a failover to this member by name. That accepts the loss of what it lacks.
func (s Situation) Chosen() bool { return s.failsOverTo(s.Self) }

func (s Situation) failsOverTo(n events.NodeName) bool {
	return s.Request.Candidate == n && s.Request.Leader == ""
}

// ComebackWait is W in the safety rules: how long a race waits for members that may have more WAL.
func (s Situation) ComebackWait() time.Duration { return max(s.Settings.TTL, 5*time.Second) }

// RecoveryWait is how long a race waits for a member that is known to have more WAL, or is on its way back.
func (s Situation) RecoveryWait() time.Duration {
	return max(s.Settings.PrimaryStartTimeout, s.ComebackWait())
}

// Behind reports whether this member is behind the peer: the peer has WAL that this member lacks.
func (s Situation) Behind(p events.Peer) bool {
	return p.Position > s.Position && p.Timeline >= s.Postgres.Timeline
}

// hasExactPosition reports whether the peer has answered with the end of its WAL, and not just with a lower bound (S25).
func hasExactPosition(p events.Peer) bool { return p.Reachable && !p.AtLeast }

// exactStandby reports whether the peer is a standby that has answered with the end of its WAL.
func exactStandby(p events.Peer) bool { return hasExactPosition(p) && !p.Primary }

// peerHasAllWAL reports whether the peer has all WAL that this member has.
func (s Situation) peerHasAllWAL(p events.Peer) bool {
	return p.Position >= s.Position && p.Timeline >= s.Postgres.Timeline
}

// lag is how many bytes a position is behind the last one that a leader published.
func (s Situation) lag(at events.LSN) int64 { return int64(s.View.Status.Optime) - int64(at) }

// exceedsMaximumLag reports whether a member at that position misses more than maximum_lag_on_failover allows. In a standby cluster nothing
// is lost by that: the remote sends it again.
func (s Situation) exceedsMaximumLag(at events.LSN) bool {
	return !s.StandbyCluster && s.lag(at) > s.Settings.MaximumLagOnFailover
}

// TooFarBehind reports whether its lag keeps a member from leading. A member in the sync key has all that was acknowledged,
// however much more the primary had written.
func (s Situation) TooFarBehind(n events.NodeName, at events.LSN) bool {
	return s.exceedsMaximumLag(at) && (!s.Sync || !s.inSyncKey(n))
}

// leftOutOfFailsafe reports whether the failsafe key keeps the member from leading until a leader adds it. A Patroni that leads leaves the
// key behind when failsafe mode ends, so it may be years old.
func (s Situation) leftOutOfFailsafe(n events.NodeName) bool {
	k := s.View.Failsafe
	patroni := s.PatroniLed || slices.ContainsFunc(s.View.Members, func(m events.Member) bool { return m.Regent == "" })
	binds := len(k.Members) > 0 && (s.Settings.Failsafe || !patroni)
	return binds && !k.Has(n)
}

// barredByKeys reports whether the sync key or the failsafe key keeps the member from leading, so that no race waits for
// it.
func (s Situation) barredByKeys(n events.NodeName) bool {
	return s.Outsider(n) || s.leftOutOfFailsafe(n)
}

// promotionFailed reports whether a member's key says that its last promotion failed.
func (s Situation) promotionFailed(n events.NodeName) bool {
	m, _ := s.View.Member(n)
	return m.Unfit != ""
}

func orNone(s string) string { return cmp.Or(s, "none") }

package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/lease"
)

// The state of the lease and of its fence.
type (
	Lease  = lease.Lease
	Keeper = lease.Keeper
)

// leaseDeadline returns the local lease deadline, D in the safety rules. Until then this member may act as the leader,
// by its lease or by the promises of failsafe mode (S12). It is 0 if there is neither.
func (s *State) leaseDeadline() events.Instant {
	end := s.leaseEnd()
	if s.holdsLock() {
		end = max(end, s.Failsafe.Until)
	}
	return s.Move.Limit(s.Now, end)
}

// leaseEnd returns until when the lease keeps other members from leading, or 0 if it doesn't.
func (s *State) leaseEnd() events.Instant {
	if s.leadsOnPromisesOnly() {
		return 0
	}
	return s.Lease.End()
}

func (s *State) stopBudget() time.Duration { return s.Lease.Budget(s.Settings.TTL) }

// fenceAt returns D−B, after which this member must no longer act as the leader.
func (s *State) fenceAt() events.Instant { return s.leaseDeadline().Add(-s.stopBudget()) }

// Leads reports whether this member holds the leader key at that time, and its lease deadline has not passed.
func (s *State) Leads(now events.Instant) bool { return s.holdsLock() && now.Before(s.leaseDeadline()) }

// BeliefEnd returns the local lease deadline. Exported and stored names call the time up to it the "belief".
func (s *State) BeliefEnd() events.Instant { return s.leaseDeadline() }

// Serves reports whether clients should connect to this member at that time: it leads, its server is up in the leader's
// role, and no stop has been ordered. In maintenance mode a primary outlives its lease and its agent, so there it is enough
// that the member last saw its own name in the leader key, or has not reached the store.
func (s *State) Serves(now events.Instant) bool {
	primary, standby := s.primaryUp(), s.standbyUp()
	if s.failsOnlyAgent() {
		primary, standby = !s.pg().Data.Standby, s.pg().Data.Standby
	}
	if s.doing(Stop{}) {
		return false
	}
	if s.Settings.Pause && primary {
		storeUnreached := !s.Store.Known && s.storeDown()
		if s.lockNamesSelf() || storeUnreached {
			return true
		}
	}
	switch s.Phase {
	case Leading:
		return primary && s.Leads(now)
	case Reviving, Restarting: // these phases last until the agent gets in
		return s.postgresRefusesAgent() && primary && s.Leads(now)
	case Relaying:
		return standby && s.Leads(now)
	default:
		return false
	}
}

// failsOnlyAgent reports whether the probe has failed for a cause that need not concern clients, such as a changed
// password, a locked catalog or a deleted socket file. No failover follows (S35), so clients have no other server.
func (s *State) failsOnlyAgent() bool {
	p := s.pg()
	// Clients must not be sent to a server that hangs or is recovering, nor to one that has never answered as a primary.
	mayServeClients := !p.Hung && !p.Advancing && p.PID != 0 && p.PID == s.Postgres.Served
	return s.postgresRefusesAgent() || p.Running && !p.Ready && mayServeClients
}

// ServesReads reports whether this member's server is up as a standby, and no stop has been ordered.
func (s *State) ServesReads() bool { return s.standbyUp() && !s.doing(Stop{}) }

// AtLeisure reports whether a stop of the leader's server may take the time to wait for its clients. It may while the server
// works, and its lease deadline is not near (S2).
func (s *State) AtLeisure(now events.Instant) bool {
	works := s.pg().Running && s.pg().Ready
	fenceDue := s.Keeper.Fencing || !now.Before(s.fenceAt())
	return s.holdsLock() && works && !fenceDue
}

// KeeperNeed says whether a keeper that doesn't answer can be waited for. Replacing it stops PostgreSQL (S4).
type KeeperNeed int

// The needs.
const (
	// KeeperNeededNow means that the server has to be stopped, started or promoted, or that its role is not settled.
	KeeperNeededNow KeeperNeed = iota
	// KeeperNeededToFence means that it is needed when the last deadline that it has confirmed is due.
	KeeperNeededToFence
	// KeeperNotNeeded means that nothing depends on it: the server is a standby, or has no deadline.
	KeeperNotNeeded
)

// KeeperNeed returns what depends on the keeper of a running server.
func (s *State) KeeperNeed() KeeperNeed {
	switch {
	case s.doing(Stop{}), s.doing(Promote{}), s.doing(StartPrimary{}), s.doing(StartStandby{}):
		return KeeperNeededNow
	case s.Keeper.Armed && s.Phase == Leading:
		return KeeperNeededToFence
	case s.Keeper.Armed: // its role is not settled
		return KeeperNeededNow
	case s.whyUnfenced() != "" || s.Phase == Following || s.Phase == Relaying:
		return KeeperNotNeeded
	default:
		return KeeperNeededNow
	}
}

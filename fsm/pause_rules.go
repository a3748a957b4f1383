package fsm

import (
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
)

// This file has what the phases do differently in maintenance mode. There is no start, stop, demotion or race unless an
// operator asks for it. A primary stays one, with or without the leader key. A leader whose server is not a primary
// releases the key.

// pausedLeadingRules come before the rules that would demote.
func pausedLeadingRules() []rule {
	return []rule{
		pausedForeignRule(), givingUpRule(), letGoRule(),
		{
			id: "paused-without-lease", when: func(s *State) (bool, string) {
				switch {
				case !s.pauseConfirmed():
					return false, "maintenance mode is off"
				case s.mayActAsLeader():
					return false, "this member holds the leader lock"
				case s.holdsLock():
					return true, "maintenance mode is on: PostgreSQL stays a primary, although the lease is not confirmed"
				default:
					_, text := s.mayTakeKey()
					if s.Pause.Until != 0 {
						return true, "maintenance mode ends here when this primary has the leader lock; " + text
					}
					return true, "maintenance mode is on: PostgreSQL stays a primary without the leader lock; " + text
				}
			},
			do: func(e *effects) {
				if ok, _ := e.mayTakeKey(); ok && !e.InFlight(RefreshView{}) {
					e.acquire()
				}
			},
			status: func(s *State) string {
				switch {
				case s.storeDown():
					return "DCS is not accessible"
				case s.holdsLock():
					return "continue to run as primary after failing to update leader lock in DCS"
				default:
					return "continue to run as primary without lock"
				}
			},
		},
	}
}

// resumedRule applies when maintenance mode ends while this primary's lease is unconfirmed, because its agent hung or
// the store was unreachable. The member then checks the leader key as if it had just started. The others don't take
// over meanwhile, because they ask its PostgreSQL first.
func resumedRule() rule {
	return rule{
		id: "resumed-without-lease", trigger: LeaseToFind,
		when: func(s *State) (bool, string) {
			switch {
			case s.Settings.Pause || s.Store.ResumedAt != s.Now:
				return false, "maintenance mode has not ended just now"
			case s.mayActAsLeader():
				return false, "this member holds the leader lock"
			case s.Keeper.Armed || !s.primaryUp() || s.observationOutdated():
				return false, "the keeper has a deadline, or PostgreSQL is no primary"
			case s.otherLeads():
				return false, "another member leads"
			default:
				return true, "maintenance mode has ended, and this primary's lease is not confirmed"
			}
		},
		do: func(e *effects) {
			e.loseLock(events.LossExpired)
			e.readStore()
		},
		status: leaderStatus,
	}
}

// rereadsAfterResume reports whether a primary gets another read of the store after maintenance mode, instead of being
// stopped for a failed call. Calls that were in flight while the agent hung have timed out, even if the store is
// healthy.
func (s *State) rereadsAfterResume() bool {
	failed := s.storeDown() || s.Store.RetryAt != 0 && !s.lockFree()
	if !failed || s.Now >= s.rereadDeadline() {
		return false
	}
	unfencedPrimary := s.primaryUp() && !s.Keeper.Armed
	lockUnknown := !s.holdsLock() && !s.otherLeads()
	return unfencedPrimary && lockUnknown
}

// rereadDeadline gives the store the time of one call, and less than the other members wait before they race
// (resumedEnd).
func (s *State) rereadDeadline() events.Instant {
	if s.Phase != Joining || s.Store.ResumedAt == 0 {
		return 0
	}
	return s.Store.ResumedAt.Add(min(s.Settings.RetryTimeout, s.Settings.TTL/2))
}

// idlePhase reports whether maintenance mode keeps the agent from exiting in this phase if it finds another cluster's
// data. The other phases are in the middle of an operation.
func idlePhase(p Phase) bool {
	switch p {
	case Joining, Starting, Following, Rejoining, Racing, Leading, Relaying:
		return true
	default:
		return false
	}
}

// pausedForeignRule only releases the leader key if the data is another cluster's. The agent exits when maintenance
// mode ends.
func pausedForeignRule() rule {
	return rule{
		id: "paused-foreign", only: func(s *State) bool { return !s.replacesOtherCluster() },
		when: func(s *State) (bool, string) {
			if !s.pauseConfirmed() || !s.dataOfOtherCluster() || s.operationRuns() {
				return false, "maintenance mode is off, or the data is the cluster's"
			}
			return true, "maintenance mode is on, and the data directory belongs to another cluster than the DCS's"
		},
		do:     (*effects).letGo,
		status: says("released leader lock because the system identifier has changed"),
	}
}

// pausedWithoutPrimary reports whether maintenance mode is on, and the server is down or a standby.
func (s *State) pausedWithoutPrimary() (bool, string) {
	switch {
	case !s.pauseConfirmed():
		return false, "maintenance mode is off"
	case s.observationOutdated() || !s.Postgres.Known:
		return false, "an operation is under way, or its result has not been observed yet"
	case !s.pg().Running:
		return true, "maintenance mode is on, and PostgreSQL is down: it is not started"
	case s.standbyUp():
		return true, "maintenance mode is on, and PostgreSQL is in recovery"
	default:
		return false, "PostgreSQL is neither a standby nor down"
	}
}

// givingUpRule releases the leader key first. With the key, a standby would be promoted.
func givingUpRule() rule {
	return rule{
		id: "paused-giving-up", when: func(s *State) (bool, string) {
			ok, text := s.pausedWithoutPrimary()
			if ok && !s.holdsLock() {
				return false, "this member does not hold the leader lock"
			}
			if ok {
				text += "; releasing the leader lock"
			}
			return ok, text
		},
		do:     (*effects).letGo,
		status: letGoStatus,
	}
}

func letGoStatus(s *State) string {
	if s.pg().Running {
		return "removed leader lock because postgres is not running as primary"
	}
	return "removed leader lock because postgres is not running"
}

// letGoRule returns to the phase Joining when the server is no longer a primary.
func letGoRule() rule {
	return rule{
		id: "paused-not-primary", trigger: LetGo,
		when:   (*State).pausedWithoutPrimary,
		do:     func(e *effects) { e.Revive.reset() },
		status: letGoStatus,
	}
}

// letGo releases the leader key, and does nothing else.
func (e *effects) letGo() {
	if e.holdsLock() {
		e.releaseKey(0, nil)
	}
}

// mayTakeKey reports whether a primary that runs in maintenance mode may take the leader key. If there are several, the
// first one gets it.
func (s *State) mayTakeKey() (bool, string) {
	f, known := s.request(), s.view().History.Timeline()
	_, alive := s.view().Member(f.Candidate)
	switch {
	case s.storeDown() || !s.Store.Known:
		return false, "the DCS doesn't answer"
	case s.viewPredatesOwnWrite() || s.lockNamesSelf():
		return false, "the leader lock is being read again"
	case !s.lockFree():
		return false, "leader is " + orNone(s.leaderName())
	case s.Lease.ID == "":
		return false, "there is no lease to take the leader lock under yet"
	case !s.primaryUp() || s.dataOfOtherCluster():
		return false, "PostgreSQL does not answer, or belongs to another cluster"
	case s.pg().Timeline < known:
		return false, fmt.Sprintf("its timeline %d is behind the cluster's, %d", s.pg().Timeline, known)
	case f.Candidate != "" && f.Candidate != s.Self && alive:
		return false, "an operator asked for " + string(f.Candidate)
	default:
		return true, "the leader lock is free: taking it"
	}
}

// toleratedRule leaves a primary running in maintenance mode, although an operator promoted it or it has lost the
// leader key.
func toleratedRule() rule {
	return rule{
		id: "paused-primary", trigger: PrimaryTolerated,
		when: func(s *State) (bool, string) {
			switch {
			case !s.pauseConfirmed():
				return false, "maintenance mode is off"
			case !s.primaryUp() || s.observationOutdated():
				return false, "PostgreSQL is not a primary"
			default:
				return true, "maintenance mode is on, and PostgreSQL is a primary: it is left alone"
			}
		},
		do: (*effects).resetWork,
		status: func(s *State) string {
			if s.mayActAsLeader() {
				return leaderStatus(s)
			}
			return "continue to run as primary without lock"
		},
	}
}

// stoppedForRequest reports whether the agent itself stopped the server, for an operator's request that is not complete yet,
// such as a switchover or a reinitialization.
func (s *State) stoppedForRequest() bool {
	d := s.Postgres.Down
	return d != nil && d.Ours && !d.Fenced
}

func pausedStoppedRule() rule {
	return rule{
		id: "paused-down", when: func(s *State) (bool, string) {
			switch {
			case !s.Settings.Pause:
				return false, "maintenance mode is off"
			case s.pg().Running:
				return false, "PostgreSQL runs"
			case s.stoppedForRequest() || s.Rejoin.Reinit:
				return false, "the agent stopped PostgreSQL for an operation that is not finished"
			case slices.ContainsFunc(s.Requests, func(r Request) bool { return r.Kind == "start" }):
				return false, "an operator asked for it to be started"
			default:
				return true, "maintenance mode is on: PostgreSQL is down, and is not started"
			}
		},
		do: (*effects).letGo,
		status: func(s *State) string {
			if dataDirEmpty(s) {
				return "running with empty data directory"
			}
			return "postgres is not running"
		},
	}
}

// pausedRunningRule keeps a running server from being stopped or rewound in maintenance mode.
func pausedRunningRule() rule {
	return rule{
		id: "paused-running", when: func(s *State) (bool, string) {
			if !s.Settings.Pause || !s.pg().Running || s.Rejoin.Reinit {
				return false, "maintenance mode is off, or PostgreSQL is down or to be replaced"
			}
			return true, "maintenance mode is on: PostgreSQL runs, and is left as it is"
		},
		status: secondaryStatus,
	}
}

// mayLeaveServer reports whether an agent that shuts down can leave its server as it is. It can in maintenance mode, unless
// it is in the middle of an operation, a restart or a bootstrap. A server in a settled role is only being reconfigured,
// which may end at any point. in is the phase that the shutdown interrupts.
func (s *State) mayLeaveServer(in Phase) bool {
	hasRole := in == Leading || in == Following || in == Relaying
	onlyReconfigures := hasRole && s.pg().Running && !s.doing(Stop{})
	bootstraps := s.Boots.Stage != "" && s.Boots.Stage != bootDone
	// Leaving halfway could keep PostgreSQL down, or its data incomplete, and maintenance mode would not repair that.
	halfway := s.operationRuns() && !onlyReconfigures || s.Restart.ID != "" || bootstraps
	return s.pauseConfirmed() && !halfway
}

// leavingRule disarms the keeper before the agent exits, since the keeper would otherwise stop the primary. If the
// keeper refuses, the server is shut down cleanly.
func leavingRule() rule {
	return rule{
		id: "leaving", when: func(s *State) (bool, string) {
			hasDeadline := s.Keeper.Up && s.Keeper.Armed && !s.Keeper.Fencing
			switch {
			case !s.Demote.Leave:
				return false, "PostgreSQL is not to be left running"
			case !hasDeadline || !s.pg().Running:
				return false, "the keeper has no deadline that could stop PostgreSQL"
			case s.Keeper.Refuses:
				return true, "the keeper refuses to drop its deadline (" + s.Keeper.Why + "); shutting PostgreSQL down cleanly"
			default:
				return true, "removing the keeper's deadline before the agent exits"
			}
		},
		do: func(e *effects) {
			if e.Keeper.Refuses {
				e.beginDemotion(DemoteWork{Why: "the agent is shutting down", Mode: "fast", Exit: e.Demote.Exit, ExitText: e.Demote.ExitText})
			}
		},
		status: says("stopping"),
	}
}

// resumedEnd returns until when no member races after maintenance mode. A member that has not heard of the mode's end
// keeps its primary running without a lease (S11).
func (s *State) resumedEnd() events.Instant {
	paused := s.someMember(func(m events.Member) bool { return m.Pause && m.Name != s.Self })
	paused = paused && !s.Settings.Pause                           // while the mode is on, no member has its end to hear of
	if s.Store.ResumedAt != 0 && (paused || s.Pause.Left != nil) { // the agent that left may be about to take charge again
		return s.Store.ResumedAt.Add(s.Settings.TTL)
	}
	return 0
}

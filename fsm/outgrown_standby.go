package fsm

import (
	"encoding/json"
	"time"
)

// Some parameters must be at least as high on a standby as on the primary that wrote the WAL. If they are raised and
// the primary is restarted first, a standby is "outgrown". PostgreSQL 14 and later then pause replay until a restart,
// and can't be promoted. Earlier versions shut down. Each start of a standby uses the values that the WAL requires.

// outgrownRule restarts an outgrown standby before it is promoted or follows another server. A pause of replay by an
// operator is left alone. The rule also restarts a standby to install the logical slots that it has fetched,
// and for recovery settings that its version cannot reload.
func outgrownRule() rule {
	return rule{
		id: "outgrown", trigger: ParametersOutgrown,
		when: func(s *State) (bool, string) {
			outgrown, text := s.standbyNeedsRestart()
			switch {
			case !outgrown:
				return false, text
			case s.operationRuns() || s.observationOutdated():
				return false, "an operation is under way, or its result has not been observed yet"
			default:
				return true, text
			}
		},
		do: func(e *effects) {
			e.Permanent.CountRestart(e.slotSituation())
			e.beginRestart()
		},
		status: says("restart initiated"),
	}
}

func (s *State) standbyNeedsRestart() (bool, string) {
	switch why := s.pg().Outgrown; {
	case s.outlivedPin():
		return true, "PostgreSQL was pinned to a timeline, and follows the leader's later one only after a restart"
	case s.staleRecovery() != "" && s.replicatesUndisturbed():
		return true, s.staleRecovery() + " has changed, and this version of PostgreSQL reads it only at its start"
	case why == "" && s.standbyUp() && len(s.pg().SlotCopies) > 0:
		return s.Permanent.Restart(s.slotSituation(), s.InFlight(SyncSlots{}))
	case why == "" || !s.standbyUp():
		return false, "replay isn't held up by parameters"
	case s.Settings.Pause && !s.mayActAsLeader(): // unless it is to be promoted
		return false, "maintenance mode is on, and replay is paused until you restart PostgreSQL: " + why
	default:
		return true, "the primary's parameters were raised, and replay is paused until PostgreSQL is restarted: " + why
	}
}

// staleRecovery names a changed setting for fetching WAL that PostgreSQL 12 or 13 does not use yet, or returns "". An earlier
// login stays while it works, because another agent may only have spelled it differently.
func (s *State) staleRecovery() string {
	var pending map[string]any
	p := s.pg()
	if len(p.PendingReason) == 0 || json.Unmarshal(p.PendingReason, &pending) != nil {
		return ""
	}
	// A restart for a changed login helps only if the upstream is known to be up, and there is still no stream.
	remoteAnswers := s.Phase == Relaying && s.Relay.Judgements > 1 && s.relaySeeks()
	upstreamAnswers := s.Rejoin.Stalls > 0 || remoteAnswers
	switch {
	case pending["restore_command"] != nil:
		return "restore_command"
	case pending["primary_slot_name"] != nil:
		return "primary_slot_name"
	case pending["primary_conninfo"] != nil && !p.Streaming && upstreamAnswers:
		return "primary_conninfo"
	default:
		return ""
	}
}

// replicatesUndisturbed reports whether a restart of this standby would neither delay a change of the leader, nor end an
// operator's pause.
func (s *State) replicatesUndisturbed() bool {
	leader := s.leaderMember()
	leaderServes := s.otherLeads() && s.leaderServes(leader) && !s.avoidsLeader()
	replicates := s.Phase == Following && leaderServes || s.Phase == Relaying
	paused := s.Settings.Pause || s.pg().ReplayPaused
	if !replicates || !s.standbyUp() || paused {
		return false
	}
	return !s.storeDown() && !s.request().Pending() // or a change of the leader may be near
}

// outgrownWithin is how long standbys are polled more often after the primary has started. Whether they are outgrown
// shows when they replay its first WAL.
const outgrownWithin = 5 * time.Second

// mayOutgrow reports whether the primary was restarted just now.
func (s *State) mayOutgrow() bool {
	return s.standbyUp() && s.Postgres.Absent != 0 && s.Now < s.Postgres.Absent.Add(outgrownWithin)
}

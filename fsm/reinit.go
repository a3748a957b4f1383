package fsm

import (
	"fmt"

	"github.com/pgregent/regent/events"
)

// An operator can have a member reinitialized: its server is stopped, and a new copy replaces its data. A replica's request
// survives a restart of the agent (RejoinWork, S21), so an agent that is killed between the two steps continues. It ends
// when other data appears in the directory, or when the copy is refused.

func (e *effects) absorbReinit(ev events.ReinitRequested) {
	if text := e.RefuseReinit(ev.Force); text != "" {
		e.order(Respond{ID: ev.ID, Text: text})
		return
	}
	if e.doing(StartStandby{}) { // its server may run without having been observed
		e.outdateObservation()
	}
	if e.Op != nil {
		e.abandon()
	}
	e.ReinitRefused = ""
	if e.Phase == Relaying {
		e.Relay.askReinit()
	} else {
		e.Rejoin.askReinit(ev.FromLeader, e.pg().Data.ID)
	}
	e.order(Respond{ID: ev.ID, OK: true, Text: "reinitialize started"})
}

// endRefusedReinit gives the request up if the copy was refused and has left the data whole. Another attempt would be refused
// too, and the server would stay down meanwhile. A server that was still running is stopped for the next attempt.
func (e *effects) endRefusedReinit(ev events.ActionFinished) {
	copyRefused, p := ev.Action == (Clone{}).Kind() && ev.Class == events.Refused, ev.Result.Postgres
	stoppedWithData := p != nil && p.Data.Content == events.DataCluster && !p.Running
	if (e.Rejoin.Reinit || e.Relay.Reinit) && copyRefused && stoppedWithData {
		e.ReinitRefused = ev.Why
		e.Relay.dropReinit()
		e.Rejoin.dropReinit()
	}
}

// RefuseReinit returns why a request would be refused, or "".
func (s *State) RefuseReinit(force bool) string {
	relays := s.Phase == Relaying
	requested := s.Rejoin.Reinit || relays && s.Relay.Reinit
	switch {
	case relays && s.remote() == nil:
		return "I am the standby leader, and standby_cluster has no host to copy from"
	case relays && s.Settings.Pause:
		return "I am the standby leader, can not reinitialize in maintenance mode"
	case !relays && (s.holdsLock() || s.lockNamesSelf()):
		return "I am the leader, can not reinitialize"
	case !relays && !s.otherLeads():
		return "Cluster has no leader, can not reinitialize"
	case s.Phase == Restarting:
		return "restart already in progress"
	case !phaseAllowsReinit(s.Phase):
		return fmt.Sprintf("PostgreSQL can't be reinitialized while the member is %s", s.Phase)
	case s.dataOfOtherCluster() && !s.pauseConfirmed():
		return "the data directory holds another cluster; if that is to be deleted, run `regent pause` first"
	case force:
		return ""
	case requested || s.Phase == Cloning:
		return "reinitialize already in progress"
	case s.doing(Rewind{}):
		return "pg_rewind already in progress"
	case s.doing(StartStandby{}):
		return "start already in progress"
	default:
		return ""
	}
}

// replacesOtherCluster reports that an operator has asked to replace another cluster's data, as after pg_upgrade on the
// primary. Like Patroni, the agent does that only in maintenance mode.
func (s *State) replacesOtherCluster() bool {
	return s.Rejoin.Reinit && s.otherLeads() && s.ReinitCause() == events.ReplaceOtherCluster
}

// ReinitCause returns the cause of a reinitialization that an operator requests now.
func (s *State) ReinitCause() events.ReplaceCause {
	if s.pauseConfirmed() && s.dataOfOtherCluster() {
		return events.ReplaceOtherCluster
	}
	return events.ReplaceRequested
}

func phaseAllowsReinit(p Phase) bool {
	switch p {
	case Joining, Cloning, Starting, Following, Rejoining, Relaying:
		return true
	default:
		return false
	}
}

// reinitRule leaves a phase in which the server would keep running. The clone rules of the phase Rejoining do the rest.
func reinitRule() rule {
	return rule{
		id: "reinitialize", trigger: ReinitAccepted,
		when: func(s *State) (bool, string) {
			switch {
			case !s.Rejoin.Reinit:
				return false, "no reinitialization was requested"
			case !s.otherLeads():
				return false, "a reinitialization was requested, but there is no leader to copy from"
			default:
				return true, "an operator asked for a reinitialization"
			}
		},
		status: says("reinitialize in progress"),
	}
}

// reinitWaitingRule keeps the other rejoin steps from running while there is no member to copy from.
func reinitWaitingRule() rule {
	return rule{
		id: "reinitialize-waiting", when: func(s *State) (bool, string) {
			if !s.Rejoin.Reinit {
				return false, "no reinitialization was requested"
			}
			_, text := s.cloneSourceReady()
			return true, "an operator asked for a reinitialization: " + text
		},
		status: says("reinitialize in progress"),
	}
}

// reinitLeaderRule copies the remote to a standby leader. It keeps the leader lock meanwhile, since the other members
// usually have the same unwanted data. The request ends with the leadership.
func reinitLeaderRule() rule {
	return rule{
		id: "reinitialize", only: func(s *State) bool { return s.Relay.Reinit },
		when: func(s *State) (bool, string) {
			if s.Relay.Failed != "" {
				return true, "the reinitialization is retried after a failed attempt: " + s.Relay.Failed
			}
			return true, "an operator asked for a reinitialization"
		},
		do: func(e *effects) {
			switch {
			case e.remote() == nil:
				e.Relay.dropReinit()
			case e.Now < e.Relay.RetryAt:
			case e.pg().Running:
				e.stopStandby()
			default:
				e.operate(Clone{From: *e.remote(), Replace: true})
			}
		},
		status: relayStatus,
	}
}

// awaitLeadersCopyRule detaches a replica while its standby leader gets a new copy. That may have another timeline under the
// same number, whose WAL would overwrite the local one. So the histories are compared afterwards.
func awaitLeadersCopyRule() rule {
	return rule{
		id: "leader-reinitializes", only: func(s *State) bool {
			m := s.leaderMember()
			return m.State == stateCopying && m.StandbyCluster
		},
		when: always("the standby leader is being reinitialized"),
		do: func(e *effects) {
			e.Postgres.doubtHistory()
			if e.pg().ConfiguredUpstream != "" && e.Now >= e.Rejoin.NotBefore {
				e.operate(Follow{})
			}
		},
		status: secondaryStatus,
	}
}

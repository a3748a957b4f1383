package fsm

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// A leader may be asked to shut down while no member streams from it, but one is starting. It then keeps serving until
// that member streams. Otherwise the standby would miss WAL, and the cluster would have to wait for it without a
// primary. A hurried rolling restart is such a case.

// stayRule comes before the rule that shuts a leader's agent down.
func stayRule() rule {
	return rule{
		id: "staying", when: (*State).delaysShutdown,
		do: func(e *effects) {
			if missing, _ := e.keyMissing(); missing {
				e.takeBack()
			}
			askAgain := !e.InFlight(ProbePeers{}) && !e.successorReturning() && e.Now >= e.Race.RetryAt
			if e.Race.Probe.Zero() || askAgain {
				e.Race.survey(e.order(ProbePeers{Peers: addresses(e.Peers()), Timeout: probeTimeout}), e.Now.Add(raceRetry))
			}
		},
		// The reason changes with each probe, and each change of the status is a line in the log.
		status: says("waiting for a replica that can take over before PostgreSQL is stopped"),
	}
}

func addresses(members []events.Member) []PeerAddr {
	out := make([]PeerAddr, len(members))
	for i, m := range members {
		out[i] = PeerAddr{Name: m.Name, APIURL: m.APIURL}
	}
	return out
}

func (s *State) delaysShutdown() (bool, string) {
	switch {
	case s.Shutdown == "":
		return false, "the agent was not asked to shut down"
	case s.Settings.Pause || !s.primaryUp() || !s.mayActAsLeader():
		return false, "there is no primary to hand over from"
	case s.Shutdown == events.ByChangeover:
		return false, "the others have left for an upgrade or restore"
	case len(s.Peers()) == 0:
		return false, "there is no other member"
	case s.mustStopServing():
		return false, graceHalfOver
	case s.Now >= s.stayEnd():
		return false, "no replica came back within stop_wait"
	case s.InFlight(ProbePeers{}) || s.Race.Probe.Zero():
		if s.successorStreams() {
			return false, "a replica is streaming, and can take over"
		}
		return true, "checking whether a replica is starting, before PostgreSQL is stopped"
	case s.successorStreams():
		return false, "a replica is streaming, and can take over"
	case s.successorReturning():
		return true, "a replica is starting; PostgreSQL is stopped once it streams, or after stop_wait"
	case s.Memory.LeftAt != 0 && s.Now.Sub(s.Memory.LeftAt) < justLeft && s.Now < s.ShutdownAt.Add(justLeft):
		return true, "a member has left a moment ago, and may be about to come back"
	default:
		return false, "no replica is starting"
	}
}

// justLeft is how long a restarted agent may take until it answers again.
const justLeft = 2 * time.Second

// successorReturning reports whether a member that could take over answers, although it doesn't stream yet.
func (s *State) successorReturning() bool {
	return slices.ContainsFunc(s.Race.Peers, func(p events.Peer) bool {
		barred := slices.ContainsFunc(s.Peers(), func(m events.Member) bool { return m.Name == p.Name && m.Barred != "" })
		comesBack := p.Answered && p.Yields == ""
		return comesBack && p.MayLead() && !barred
	})
}

func (s *State) stayEnd() events.Instant { return s.ShutdownAt.Add(s.Settings.StopWait) }

// successorStreams reports whether a member that could take over is streaming, and so will get all WAL during the
// shutdown.
func (s *State) successorStreams() bool {
	able := s.handover(s.pg().Standbys).Able()
	return slices.ContainsFunc(s.pg().Standbys, func(st events.StandbyState) bool {
		return st.State == "streaming" && quorum.Has(able, st.Name)
	})
}

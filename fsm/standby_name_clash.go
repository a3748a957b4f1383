package fsm

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// impersonated returns the members under whose name another program streams from this primary. A member whose server
// doesn't answer its agent, or waits for a restart, may be streaming without publishing that. The connection of a lost standby
// may be one that it has given up.
func (s *State) impersonated() (out []events.NodeName) {
	if !s.primaryUp() {
		return nil
	}
	for _, m := range s.view().Members {
		unsure := (m.State == "starting" || m.PendingRestart) && len(quorum.Streams(s.pg().Standbys, m.Name)) < 2
		if m.Name == s.Self || unsure {
			continue
		}
		if quorum.Impersonated(s.pg().Standbys, m) && !quorum.Has(s.takeover().LostStandbys(), m.Name) {
			out = append(out, m.Name)
		}
	}
	return out
}

func (s *State) noteImpostors() {
	switch {
	case len(s.impersonated()) == 0:
		s.Sync.suspectSince(0)
	case s.Sync.Suspect == 0:
		s.Sync.suspectSince(s.Now)
	}
}

// impostors returns their names for the member key. A standby that has just connected looks like one until its agent
// has published that it streams, so they are reported only after two loop_waits. Commits stop waiting for them at once.
func (s *State) impostors() string {
	if s.Sync.Suspect == 0 || s.Now.Sub(s.Sync.Suspect) < 2*s.Settings.LoopWait {
		return ""
	}
	return quorum.Join(s.impersonated(), ",")
}

package fsm

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// Who hears whom decides when a takeover is tried. Whether that is safe never depends on it.

// Heard is another member's pulse, and Since when nothing has come from it; 0: something does.
type Heard struct {
	Last  events.PulseChanged `json:"last"`
	Since events.Instant      `json:"since,omitempty"`
	// Once: it has been heard. Else it may stream well from behind a firewall.
	Once bool `json:"once,omitempty"`
	// Confirmed is when it last confirmed WAL to this primary during a silence.
	Confirmed events.Instant `json:"confirmed,omitempty"`
}

// Listens are the members whose pulse is wanted: all by whom the sync key names, the leader's by the others.
func (s *State) Listens() (out []PeerAddr) {
	if !s.Settings.Sync || s.Settings.TakeoverAfter == 0 {
		return nil
	}
	for _, m := range s.view().Members {
		if up, ok := m.Upstream(); ok && m.Name != s.Self && m.Takeover && (s.inSync(s.Self) || m.Name == s.leader().Name) {
			out = append(out, PeerAddr{Name: m.Name, APIURL: m.APIURL, Postgres: &up})
		}
	}
	return out
}

// Hears is what the machine knows of a member's pulse; the zero value: nothing.
func (s *State) Hears(n events.NodeName) Heard {
	for _, h := range s.Takeover.Heard {
		if h.Last.Member == n {
			return h
		}
	}
	return Heard{}
}

// Misses is the leader, if nothing is heard of it; this member's heartbeats say so.
func (s *State) Misses() events.NodeName {
	if l := s.leader().Name; s.Hears(l).Since != 0 {
		return l
	}
	return ""
}

// absorbPulse counts a silence from what the sensor vouches for, not from the last heartbeat: it may be this member that stood still.
func (s *State) absorbPulse(ev events.PulseChanged) {
	h := s.Hears(ev.Member)
	h.Last = ev
	switch {
	case ev.Pulse != events.PulseSilent && ev.Pulse != events.PulseGone:
		h.Since, h.Once = 0, true
	case h.Since != 0:
	case ev.Pulse == events.PulseSilent:
		h.Since = s.Now.Add(-events.PulseLate)
	default:
		h.Since = s.Now
	}
	others := slices.DeleteFunc(slices.Clone(s.Takeover.Heard), func(x Heard) bool { return x.Last.Member == ev.Member })
	s.Takeover.Heard = append(others, h)
}

// reviewPulses forgets those that nobody keeps up to date.
func (s *State) reviewPulses() {
	if len(s.Takeover.Heard) == 0 {
		return
	}
	wanted := s.Listens()
	var kept []Heard
	for _, h := range s.Takeover.Heard {
		if slices.ContainsFunc(wanted, func(p PeerAddr) bool { return p.Name == h.Last.Member }) {
			kept = append(kept, h)
		}
	}
	s.Takeover.Heard = kept
}

// unheard are the members of which nothing has been heard for that long.
func (s *State) unheard(now events.Instant, d time.Duration) (out []events.NodeName) {
	for _, h := range s.Takeover.Heard {
		if h.Since != 0 && now.Sub(h.Since) >= d {
			out = append(out, h.Last.Member)
		}
	}
	return out
}

// fallenSilent are the standbys that a leader lets go, before they may take over: a broken link is to cost no leader.
func (s *State) fallenSilent() []events.NodeName {
	return slices.DeleteFunc(s.unheard(s.Now, s.Settings.TakeoverAfter/2), func(n events.NodeName) bool { return !s.Hears(n).Once })
}

// stalePulses: after a freeze nobody has been silent for any time.
func (s *State) stalePulses() {
	s.Takeover.Heard = slices.Clone(s.Takeover.Heard)
	for i, h := range s.Takeover.Heard {
		s.Takeover.Heard[i] = Heard{Last: events.PulseChanged{Member: h.Last.Member}, Once: h.Once}
	}
}

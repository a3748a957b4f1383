package fsm

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// Heartbeats between members decide when a takeover is tried. Its safety never depends on them.

// Heard is the state of another member's heartbeats. Since is when it became unreachable, or 0 while it is reachable.
type Heard struct {
	Last  events.PulseChanged `json:"last"`
	Since events.Instant      `json:"since,omitempty"`
	// Once is set if it has ever been reached. If not, it may be streaming well from behind a firewall.
	Once bool `json:"once,omitempty"`
	// Confirmed is when WAL was last seen to flow between it and this member while it was unreachable.
	Confirmed events.Instant `json:"confirmed,omitempty"`
	// Unsure is set on the leader while the store has answered nothing since this member fell silent. The leader's own
	// link may be down then. Sure is when that ended.
	Unsure bool           `json:"unsure,omitempty"`
	Sure   events.Instant `json:"sure,omitempty"`
}

// lastSign returns since when an unreachable member has given no sign of life.
func (h Heard) lastSign() events.Instant { return max(h.Since, h.Confirmed) }

// Listens returns the members whose heartbeats this one needs. For takeovers, a member in the sync key listens to all others,
// and any other member only to the leader. A standby also listens to the member of its site that it streams from.
func (s *State) Listens() (out []PeerAddr) {
	takeovers := s.Settings.Sync && s.Settings.TakeoverAfter != 0
	for _, m := range s.view().Members {
		needed := takeovers && m.Takeover && (s.inSync(s.Self) || m.Name == s.leader().Name) || m.Name == s.SiteUpstream && m.Regent != ""
		if !needed || m.Name == s.Self {
			continue
		}
		if up, ok := m.Upstream(); ok {
			out = append(out, PeerAddr{Name: m.Name, APIURL: m.APIURL, Postgres: &up})
		}
	}
	return out
}

// Hears returns the state of a member's heartbeats, or the zero value if nothing is known.
func (s *State) Hears(n events.NodeName) Heard {
	for _, h := range s.Takeover.Heard {
		if h.Last.Member == n {
			return h
		}
	}
	return Heard{}
}

// Misses returns the leader if it is unreachable and its WAL has stopped too, and "" otherwise. A leader that refuses
// connections is missed in any case. This member's heartbeats carry that name.
func (s *State) Misses() events.NodeName {
	h := s.Hears(s.leader().Name)
	flows := h.Confirmed > h.Since && s.Now.Sub(h.Confirmed) < 3*s.flowCheckEvery() && h.Last.Pulse != events.PulseGone
	if h.Since == 0 || flows {
		return ""
	}
	return s.leader().Name
}

// absorbHeartbeat records a change of a member's heartbeats. The member counts as unreachable only for the time that
// the sensor has confirmed, not since its last heartbeat, because this member itself may have been frozen.
func (s *State) absorbHeartbeat(ev events.PulseChanged) {
	h := s.Hears(ev.Member)
	h.Last = ev
	switch {
	case ev.Pulse != events.PulseSilent && ev.Pulse != events.PulseGone:
		if h.Unsure {
			h.Sure = s.Now
		}
		h.Since, h.Once, h.Unsure = 0, true, false
	case h.Since != 0:
	case ev.Pulse == events.PulseSilent:
		h.Since = s.Now.Add(-events.PulseLate)
	default:
		h.Since = s.Now
	}
	others := slices.DeleteFunc(slices.Clone(s.Takeover.Heard), func(x Heard) bool { return x.Last.Member == ev.Member })
	s.Takeover.Heard = append(others, h)
}

// reviewHeartbeats forgets the members that this one no longer listens to.
func (s *State) reviewHeartbeats() {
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

// unreachableFor returns the members that have been unreachable for at least that long, without a flow of WAL.
func (s *State) unreachableFor(now events.Instant, d time.Duration) (out []events.NodeName) {
	for _, h := range s.Takeover.Heard {
		if h.Since != 0 && now.Sub(h.lastSign()) >= d {
			out = append(out, h.Last.Member)
		}
	}
	return out
}

// lostStandbys returns the standbys that the leader removes from the sync key because they have become unreachable. It
// does so before they may take over, so that a broken link causes no failover. If the store was unreachable too, their
// heartbeats first get the time to connect again.
func (s *State) lostStandbys() []events.NodeName {
	wait := max(s.Settings.TakeoverAfter/2, events.PulseLate+s.flowCheckEvery()*5/4) // the latter is to see WAL flow
	return slices.DeleteFunc(s.unreachableFor(s.Now, wait), func(n events.NodeName) bool {
		h := s.Hears(n)
		return !h.Once || h.Unsure || s.Now.Sub(h.Sure) < min(wait-events.PulseLate, reconnectWithin)
	})
}

// reconnectWithin is how long heartbeats may take to resume after the network has returned.
const reconnectWithin = 2 * time.Second

// checkOwnLink has the leader read the store when a member falls silent, to tell that member's failure from its own.
func (e *effects) checkOwnLink() {
	for i, h := range e.Takeover.Heard {
		unsure := e.Phase == Leading && h.Last.Pulse == events.PulseSilent && e.storeContact() < h.Since.Add(events.PulseLate)
		if unsure {
			e.refresh()
		}
		if unsure != h.Unsure {
			e.Takeover.Heard = slices.Clone(e.Takeover.Heard)
			e.Takeover.Heard[i].Unsure, e.Takeover.Heard[i].Sure = unsure, e.Now
		}
	}
}

// resetHeartbeats forgets after a freeze how long members have been unreachable.
func (s *State) resetHeartbeats() {
	s.Takeover.Heard = slices.Clone(s.Takeover.Heard)
	for i, h := range s.Takeover.Heard {
		s.Takeover.Heard[i] = Heard{Last: events.PulseChanged{Member: h.Last.Member}, Once: h.Once}
	}
}

// streamsMayReturn reports whether a synchronous standby is back from a silence, but its stream has timed out.
// It connects and catches up within seconds, and until then commits had better wait than go without a standby.
func (s *State) streamsMayReturn() bool {
	return slices.ContainsFunc(s.syncKey().Standbys, func(n events.NodeName) bool {
		h := s.Hears(n)
		caughtUp := func(st events.StandbyState) bool { return st.State == "streaming" && st.Flushed != 0 }
		return h.Since == 0 && h.Sure != 0 && s.Now.Sub(h.Sure) < s.Settings.TakeoverAfter*2/3 &&
			!slices.ContainsFunc(quorum.Streams(s.pg().Standbys, n), caughtUp)
	})
}

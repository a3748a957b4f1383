package takeover

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// Heard is the state of another member's heartbeats. Since is when that member became unreachable, or 0 while it is reachable.
type Heard struct {
	Last  events.PulseChanged `json:"last"`
	Since events.Instant      `json:"since,omitempty"`
	// Once is set if it has ever been reached. If not, it may be streaming well from behind a firewall.
	Once bool `json:"once,omitempty"`
	// Confirmed is when WAL was last seen to flow between it and this member while it was unreachable.
	Confirmed events.Instant `json:"confirmed,omitempty"`
	// Unsure is set on the leader while the store has answered nothing since that member became unreachable. It may then be the
	// leader's own link that is down. Sure is when that doubt ended.
	Unsure bool           `json:"unsure,omitempty"`
	Sure   events.Instant `json:"sure,omitempty"`
	// Question is the question that this standby has asked since that member, as its leader, became unreachable.
	Question Question `json:"question,omitzero"`
}

// lastSign returns since when an unreachable member has given no sign of life.
func (h Heard) lastSign() events.Instant { return max(h.Since, h.Confirmed) }

// Hears returns the state of a member's heartbeats, or the zero value if nothing is known.
func Hears(heard []Heard, n events.NodeName) Heard {
	for _, h := range heard {
		if h.Last.Member == n {
			return h
		}
	}
	return Heard{}
}

// Listens returns the members whose heartbeats this one needs. For takeovers, a member in the sync key listens to all others,
// and any other member only to the leader. A standby also listens to the member of its site that it streams from. A voter
// without the store listens to the other voters, because only their heartbeats can tell it of an election.
func (s *Situation) Listens() (out []*events.Member) {
	takeovers, inSync := s.Settings.Sync && s.Settings.TakeoverAfter != 0, quorum.Names(s.View.Sync, s.Self)
	votesWithoutStore := s.StoreDown && Needed(s.View.Sync, s.Self)
	for i := range s.View.Members {
		m := &s.View.Members[i]
		forTakeover := takeovers && m.Takeover && (inSync || m.Name == s.View.Leader.Name)
		forCascade := m.Name == s.SiteUpstream && m.Regent != ""
		forVote := votesWithoutStore && Needed(s.View.Sync, m.Name) && m.Name != s.View.Leader.Name
		if m.Name == s.Self || !(forTakeover || forCascade || forVote) {
			continue
		}
		if _, ok := m.Upstream(); ok {
			out = append(out, m)
		}
	}
	return out
}

// Misses returns the leader if it is unreachable and its WAL has stopped too, and "" otherwise. A leader that refuses
// connections is missed in any case. This member's heartbeats carry that name.
func (s *Situation) Misses() events.NodeName {
	h := s.leader()
	flows := h.Confirmed > h.Since && s.Now.Sub(h.Confirmed) < 3*s.flowCheckEvery() && h.Last.Pulse != events.PulseGone
	if h.Since == 0 || flows {
		return ""
	}
	return s.View.Leader.Name
}

// Absorb records a change of a member's heartbeats. The member counts as unreachable only for the time that
// the sensor has confirmed, not since its last heartbeat, because this member itself may have been frozen.
func (s *Situation) Absorb(ev events.PulseChanged) {
	h := Hears(s.Heard, ev.Member)
	h.Last = ev
	switch {
	case ev.Pulse != events.PulseSilent && ev.Pulse != events.PulseGone:
		if h.Unsure {
			h.Sure = s.Now
		}
		h.Since, h.Once, h.Unsure, h.Question = 0, true, false, Question{}
	case h.Since != 0:
	case ev.Pulse == events.PulseSilent:
		h.Since = s.Now.Add(-events.PulseLate)
	default:
		h.Since = s.Now
	}
	others := slices.DeleteFunc(slices.Clone(s.Heard), func(x Heard) bool { return x.Last.Member == ev.Member })
	s.Heard = append(others, h)
}

// Review forgets the members that this one no longer listens to, and keeps the question to the leader up to date.
func (s *Situation) Review() {
	if len(s.Heard) == 0 {
		return
	}
	wanted := s.Listens()
	var kept []Heard
	for _, h := range s.Heard {
		if slices.ContainsFunc(wanted, func(p *events.Member) bool { return p.Name == h.Last.Member }) {
			kept = append(kept, h)
		}
	}
	s.Heard = kept
	s.reviewQuestion()
}

// unreachableFor returns the members that have been unreachable for at least that long, without a flow of WAL.
func (s *Situation) unreachableFor(d time.Duration) (out []events.NodeName) {
	for _, h := range s.Heard {
		if h.Since != 0 && s.Now.Sub(h.lastSign()) >= d {
			out = append(out, h.Last.Member)
		}
	}
	return out
}

// LostStandbys returns the standbys that the leader stops waiting for, because they have become unreachable or confirm
// nothing. If the store was unreachable too, their heartbeats first get the time to connect again.
func (s *Situation) LostStandbys() []events.NodeName {
	wait := s.lostAfter()
	unreachable := slices.DeleteFunc(s.unreachableFor(wait), func(n events.NodeName) bool {
		h := Hears(s.Heard, n)
		return !h.Once || h.Unsure || s.Now.Sub(h.Sure) < min(wait-events.PulseLate, reconnectWithin)
	})
	return append(unreachable, s.stalledStandbys()...)
}

// lostAfter is after how long both ends of a link act on its silence. That leaves the time to see WAL flow.
func (s *Situation) lostAfter() time.Duration {
	return max(s.Settings.TakeoverAfter/2, events.PulseLate+s.flowCheckEvery()*5/4)
}

// reconnectWithin is how long heartbeats may take to resume after the network has returned.
const reconnectWithin = 2 * time.Second

// CheckOwnLink reports whether the leader must read the store, to tell a silent member's failure from its own.
func (s *Situation) CheckOwnLink() (read bool) {
	for i, h := range s.Heard {
		unsure := s.Leading && h.Last.Pulse == events.PulseSilent && s.Contact < h.Since.Add(events.PulseLate)
		read = read || unsure
		if unsure != h.Unsure {
			s.Heard = slices.Clone(s.Heard)
			s.Heard[i].Unsure, s.Heard[i].Sure = unsure, s.Now
		}
	}
	return read
}

// AfterFreeze forgets after a freeze how long members have been unreachable, or have confirmed nothing.
func (s *Situation) AfterFreeze() {
	s.Heard, s.Stalls = slices.Clone(s.Heard), nil
	for i, h := range s.Heard {
		s.Heard[i] = Heard{Last: events.PulseChanged{Member: h.Last.Member}, Once: h.Once}
	}
}

// Heartbeats can fail while a member works: behind a firewall, a full table of connections, or a name server that is
// down. So while a member is unreachable, the stream to or from it is watched, and flowing WAL is a sign of life.

// flowCheckEvery is how often PostgreSQL is observed meanwhile.
func (s *Situation) flowCheckEvery() time.Duration { return s.Settings.TakeoverAfter / 8 }

// streamAt returns how far WAL has come between this member and another, or 0 if there is no such stream.
func (s *Situation) streamAt(p events.PostgresState, n events.NodeName) events.LSN {
	if streams := quorum.Streams(p.Standbys, n); len(streams) > 0 {
		return streams[0].Flushed
	}
	if p.Streaming && n == s.View.Leader.Name { // even through a cascade, only the leader makes new WAL
		return p.Received
	}
	return 0
}

// NoteFlow compares the latest observation with the one before, which was made at that time. One from before the
// member fell silent proves nothing. A standby that has never answered also counts as alive while it has all WAL.
func (s *Situation) NoteFlow(before events.PostgresState, at events.Instant) {
	for i, h := range s.Heard {
		was, is := s.streamAt(before, h.Last.Member), s.streamAt(*s.Postgres, h.Last.Member)
		if h.Since == 0 {
			continue
		}
		flowed := was != 0 && is > was && at >= h.Since.Add(events.PulseLate/2)
		hasAllWAL := s.PrimaryUp && is >= s.Postgres.Position
		if flowed || !h.Once && hasAllWAL {
			s.Heard = slices.Clone(s.Heard)
			s.Heard[i].Confirmed = s.Now
		}
	}
}

// FlowCheckDue returns when PostgreSQL is to be observed again, or 0 if it need not.
func (s *Situation) FlowCheckDue(last events.Instant) events.Instant {
	watched := func(h Heard) bool { return h.Since != 0 && s.streamAt(*s.Postgres, h.Last.Member) != 0 }
	if s.Settings.TakeoverAfter == 0 || !slices.ContainsFunc(s.Heard, watched) {
		return 0
	}
	return last.Add(s.flowCheckEvery())
}

package succession

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
)

// Handover is what a leader knows of the members that could take over from it.
type Handover struct {
	Situation
	// Timeline is the one on which its server last answered as a primary.
	Timeline events.Timeline
	// Standbys are connected to that server. What they report is newer than their keys.
	Standbys []events.StandbyState
	// Silent are the members that are unreachable, or confirm nothing. PostgreSQL may still list their connections.
	Silent []events.NodeName
	// Site is where the successor should be, if one can be found there.
	Site events.Site
}

// obstacles keep a leader from handing over to a member. The sync key is not among them, because a failover overrides it.
var obstacles = []row[func(Handover, events.Member) (bool, string)]{
	{"no REST API", "S15", func(_ Handover, m events.Member) (bool, string) { return m.APIURL == "", "publishes no REST API" }},
	{"nofailover", "S53", func(h Handover, m events.Member) (bool, string) {
		return m.TagBars(h.failsOverTo(m.Name)), "is tagged nofailover"
	}},
	{"barred", "S54", func(_ Handover, m events.Member) (bool, string) { return m.Barred != "", "can't lead: " + m.Barred }},
	{"primary", "S54", func(_ Handover, m events.Member) (bool, string) { return m.IsPrimary(), "says that it is a primary" }},
	{"may have diverged", "S23", func(h Handover, m events.Member) (bool, string) {
		if h.Astray(m) {
			return true, fmt.Sprintf("is on timeline %d, not %d", m.Timeline, h.Timeline)
		}
		return false, ""
	}},
	{"not running", "S54", func(h Handover, m events.Member) (bool, string) {
		if m.State != "running" && !h.connected(m) {
			return true, "is not running (" + orNone(m.State) + ")"
		}
		return false, ""
	}},
	{"maximum_lag_on_failover", "S53", func(h Handover, m events.Member) (bool, string) {
		if at := h.Flushed(m); h.TooFarBehind(m.Name, at) {
			return true, fmt.Sprintf("is %d bytes behind, more than maximum_lag_on_failover", h.lag(at))
		}
		return false, ""
	}},
}

// Obstacle says why the member can't take over; empty: it can.
func (h Handover) Obstacle(m events.Member) string {
	for _, obstacle := range obstacles {
		if applies, why := obstacle.check(h, m); applies {
			return why
		}
	}
	return ""
}

// Candidates are the members that could take over, the best first. In synchronous mode they have all that was acknowledged.
func (h Handover) Candidates() []events.NodeName { return slices.DeleteFunc(h.Able(), h.Outsider) }

// Able returns the candidates without regard to synchronous mode. An operator's failover may choose any of them.
func (h Handover) Able() []events.NodeName {
	var list []*successor
	var furthest, most events.LSN
	for _, m := range h.View.Members {
		if m.Name != h.Self && h.Obstacle(m) == "" {
			s := &successor{key: m, flushed: h.Flushed(m), replayed: cmp.Or(h.replayed(m), h.Flushed(m)), inSite: h.Site.Same(m.Site)}
			list, furthest, most = append(list, s), max(furthest, s.replayed), max(most, s.flushed)
		}
	}
	for _, s := range list {
		cascades := s.key.Tags.ReplicateFrom != "" && s.key.ReplicationState == "streaming"
		streams := (h.connected(s.key) || cascades) && !slices.Contains(h.Silent, s.key.Name)
		s.keepsUp = s.flushed == most || streams
		if furthest-s.replayed > LittleWAL {
			s.backlog = furthest - s.replayed
		}
	}
	slices.SortFunc(list, func(a, b *successor) int { return firstDifference(preferences, a, b) })
	out := make([]events.NodeName, len(list))
	for i, s := range list {
		out[i] = s.key.Name
	}
	return out
}

func (h Handover) connected(m events.Member) bool {
	return slices.ContainsFunc(h.Standbys, func(st events.StandbyState) bool { return st.Name == m.Name })
}

// Flushed is how far a member's WAL is known to go, by its key or its walreceiver.
func (h Handover) Flushed(m events.Member) events.LSN {
	at := m.XLogLocation
	for _, st := range h.Standbys {
		if st.Name == m.Name {
			at = max(at, st.Flushed)
		}
	}
	return at
}

// replayed is how far a member has replayed, by its key or its walreceiver; 0: it isn't known.
func (h Handover) replayed(m events.Member) events.LSN {
	at := m.ReplayLSN
	for _, st := range h.Standbys {
		if st.Name == m.Name {
			at = max(at, st.Replayed)
		}
	}
	return at
}

// Astray reports whether a member may have diverged: it publishes an older timeline than the leader's, and doesn't stream from it.
// If it streams, its key is from before it followed. If it has not passed the fork, it has nothing that the leader lacks.
func (h Handover) Astray(m events.Member) bool {
	before := slices.ContainsFunc(h.View.History.Lines, func(l events.HistoryLine) bool {
		return l.Timeline == m.Timeline && m.XLogLocation != 0 && m.XLogLocation <= l.LSN
	})
	streams := slices.ContainsFunc(h.Standbys, func(st events.StandbyState) bool { return st.Name == m.Name && st.State == "streaming" })
	older := m.Timeline != 0 && m.Timeline < h.Timeline
	return older && !before && !streams
}

package fsm

import (
	"cmp"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/fsm/succession"
)

// candidates are the members that could take over, best first, by what they have
// published and, if connected, by what they have flushed. In synchronous mode they are
// those that have all that was acknowledged.
func (s *State) candidates(standbys []events.StandbyState) []events.NodeName {
	return slices.DeleteFunc(s.able(standbys), s.outsider)
}

// astray: the member tells an older timeline than ours, and doesn't stream from us: however far
// its WAL goes, it may be another history. If it streams, it told that before it followed us. One that is
// where our history left its timeline, or before, has nothing else.
func (s *State) astray(m events.Member, standbys []events.StandbyState) bool {
	before := slices.ContainsFunc(s.view().History.Lines, func(l events.HistoryLine) bool {
		return l.Timeline == m.Timeline && m.XLogLocation != 0 && m.XLogLocation <= l.LSN
	})
	return m.Timeline != 0 && m.Timeline < s.Postgres.Led && !before && !slices.ContainsFunc(standbys, func(st events.StandbyState) bool {
		return st.Name == m.Name && st.State == "streaming"
	})
}

// able are the candidates whatever synchronous mode says, which an operator's failover
// may choose from.
func (s *State) able(standbys []events.StandbyState) []events.NodeName {
	type ranked struct {
		name         events.NodeName
		unfit        bool
		at, replayed events.LSN
		priority     int
		missingSlots int
	}
	var list []ranked
	var furthest events.LSN
	for _, m := range s.view().Members {
		if at, why := s.standing(m, standbys); m.Name != s.Self && why == "" {
			replayed := cmp.Or(replayedBy(m, standbys), at)
			list, furthest = append(list, ranked{m.Name, m.Unfit != "", at, replayed, m.Tags.FailoverPriority, succession.MissingSlots(m)}), max(furthest, replayed)
		}
	}
	// Whoever is handed the leader lock has received everything by then. What differs is how much is left to replay.
	backlog := func(r ranked) events.LSN {
		if furthest-r.replayed <= littleWAL {
			return 0
		}
		return furthest - r.replayed
	}
	slices.SortFunc(list, func(a, b ranked) int {
		return cmp.Or(compareFlags(a.unfit, b.unfit), cmp.Compare(a.missingSlots, b.missingSlots), cmp.Compare(backlog(a), backlog(b)), cmp.Compare(b.at, a.at),
			cmp.Compare(b.priority, a.priority), cmp.Compare(b.replayed, a.replayed), cmp.Compare(a.name, b.name))
	})
	out := make([]events.NodeName, len(list))
	for i, r := range list {
		out[i] = r.name
	}
	return out
}

// missingSlots counts the logical slots that a member's key says it lacks. All members read the same keys, and so agree on the order.
func (s *State) missingSlots(n events.NodeName) int {
	m, _ := s.view().Member(n)
	return succession.MissingSlots(m)
}

// replayedBy is how far a member has replayed, by its key or its walreceiver; 0: it isn't known.
func replayedBy(m events.Member, standbys []events.StandbyState) events.LSN {
	at := m.ReplayLSN
	for _, st := range standbys {
		if st.Name == m.Name {
			at = max(at, st.Replayed)
		}
	}
	return at
}

// servesSooner compares two replay positions: positive if a is clearly further, 0 if they are close or one isn't known.
func servesSooner(a, b events.LSN) int {
	if a == 0 || b == 0 || max(a, b)-min(a, b) <= littleWAL {
		return 0
	}
	return cmp.Compare(a, b)
}

// compareFlags orders false before true.
func compareFlags(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	default:
		return -1
	}
}

// relieved: while nobody is a primary another member could become it. Candidates are told by what they publish
// and by the sync key; but who led before waits with its PostgreSQL down, and the key was claimed for this promotion.
func (s *State) relieved() bool {
	return len(s.candidates(nil)) > 0 || slices.ContainsFunc(s.view().Members, func(m events.Member) bool {
		waits := m.State == "stopped" && !s.outsider(m.Name) || quorum.Has(s.Sync.Before, m.Name)
		return waits && m.Name != s.Self && !m.Tags.NoFailover && m.Barred == ""
	})
}

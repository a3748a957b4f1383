package quorum

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// AtRest reports whether nothing about the standbys is expected to change while the primary writes no WAL and keeps its walsenders.
// Each member that should stream from it does, on one connection, and has confirmed all WAL. So has every standby that commits
// wait for, which means that no commit waits for whatever may connect next.
//
// Deprecated: the state machine doesn't use it. A synchronous leader always polls its standbys.
func (s *Situation) AtRest() bool {
	caughtUp := func(n events.NodeName) bool {
		streams := Streams(s.Standbys, n)
		if len(streams) != 1 || streams[0].State != "streaming" {
			return false
		}
		return streams[0].Flushed >= s.Position && (!s.Applied || streams[0].Replayed >= s.Position)
	}
	unsettled := func(m events.Member) bool {
		if !slices.ContainsFunc(s.Standbys, func(st events.StandbyState) bool { return Same(st.Name, m.Name) }) {
			shouldStream := !m.Tags.NoSync && !m.Tags.NoStream && m.Tags.ReplicateFrom == ""
			return !Same(m.Name, s.Self) && m.State == "running" && shouldStream
		}
		return !caughtUp(m.Name) || Impersonated(s.Standbys, m)
	}
	awaited := slices.Concat(s.Key.Standbys, events.ReadSyncNames(s.InForce).Names)
	// Until it streams, a connection can still take a member's name.
	undecided := slices.ContainsFunc(s.Standbys, func(st events.StandbyState) bool { return st.State == "startup" })
	if s.Stale || s.commitsBlocked() || undecided {
		return false
	}
	return !slices.ContainsFunc(s.Members, unsettled) && !slices.ContainsFunc(awaited, func(n events.NodeName) bool { return !caughtUp(n) })
}

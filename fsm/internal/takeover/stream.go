package takeover

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// PostgreSQL lists a replication connection that carries nothing until wal_sender_timeout. The leader stops relying on it sooner,
// but doesn't end it: a standby whose replay is held up would not connect again until replay has caught up.

const (
	// stallLimit is for how long, at least, commits wait for a standby that confirms nothing while its agent is reachable.
	stallLimit = 10 * time.Second
	// stallNoticed is after how long such a standby is no longer made synchronous.
	stallNoticed = time.Second
)

// Stall is a standby that lacks WAL of the primary, and has confirmed none since then.
type Stall struct {
	Name  events.NodeName `json:"name"`
	Since events.Instant  `json:"since"`
}

// NoteStalls compares the latest observation with the one before, and updates Stalls.
func (s *Situation) NoteStalls(before events.PostgresState) {
	var stalls []Stall
	for _, m := range s.View.Members {
		was, is := quorum.Streams(before.Standbys, m.Name), quorum.Streams(s.Postgres.Standbys, m.Name)
		if !s.Settings.Sync || len(was) != 1 || len(is) != 1 || is[0].Flushed != was[0].Flushed || is[0].Flushed >= before.Position {
			continue
		}
		stall := Stall{Name: m.Name, Since: s.Now}
		if i := slices.IndexFunc(s.Stalls, func(st Stall) bool { return st.Name == m.Name }); i >= 0 {
			stall = s.Stalls[i]
		}
		stalls = append(stalls, stall)
	}
	s.Stalls = stalls
}

// stalled returns the standbys whose connections are of no use now. After the leader's own link was down, one that commits
// wait for gets its time again, because TCP pauses between its attempts.
func (s *Situation) stalled() (out []events.NodeName) {
	for _, st := range s.Stalls {
		h, lost := Hears(s.Heard, st.Name), s.Now.Sub(st.Since) >= stallNoticed
		if quorum.Has(events.ReadSyncNames(s.Postgres.SyncNames).Names, st.Name) {
			lost = !h.Unsure && s.Now.Sub(max(st.Since, h.Sure)) >= max(stallLimit, s.Settings.RetryTimeout)
		}
		if lost {
			out = append(out, st.Name)
		}
	}
	return out
}

package takeover

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// PostgreSQL lists a replication connection that carries nothing until wal_sender_timeout. The leader stops relying on it sooner,
// but ends it only if the standby has given it up. One whose replay is held up would not connect again until replay has caught up.

const (
	// stallLimit is for how long, at least, commits wait for a standby that confirms nothing while its agent is reachable.
	// No connection is ended sooner.
	stallLimit = 10 * time.Second
	// stallNoticed is after how long such a standby is no longer made synchronous.
	stallNoticed = time.Second
)

// Stall is a connection under a member's name that lacks WAL of the primary, and has confirmed none beyond Flushed since then.
type Stall struct {
	Name    events.NodeName `json:"name"`
	Flushed events.LSN      `json:"flushed,omitempty"`
	Since   events.Instant  `json:"since"`
}

// NoteStalls compares the latest observation with the one before, and updates Stalls.
func (s *Situation) NoteStalls(before events.PostgresState) {
	var stalls []Stall
	for _, m := range s.View.Members {
		for _, is := range quorum.Streams(s.Postgres.Standbys, m.Name) {
			same := func(was events.StandbyState) bool { return was.Flushed == is.Flushed }
			if is.Replayed == 0 || is.Flushed >= before.Position || !slices.ContainsFunc(quorum.Streams(before.Standbys, m.Name), same) {
				continue
			}
			stall := Stall{Name: m.Name, Flushed: is.Flushed, Since: s.Now}
			if i := slices.IndexFunc(s.Stalls, func(st Stall) bool { return st.Name == m.Name && st.Flushed == is.Flushed }); i >= 0 {
				stall = s.Stalls[i]
			}
			stalls = append(stalls, stall)
		}
	}
	s.Stalls = stalls
}

// Abandoned returns a stalled connection that is not its member's any more, as after a restart behind a broken link. It keeps
// the member from its slot. A member whose server is starting can't say whether it streams. The member's key may be outdated,
// so a stall that a working stream can have is not enough.
func (s *Situation) Abandoned() (Stall, bool) {
	for _, st := range s.Stalls {
		m, _ := s.View.Member(st.Name)
		if s.Now.Sub(st.Since) >= stallLimit && m.State != "starting" && quorum.Impersonated(s.Postgres.Standbys, m) {
			return st, true
		}
	}
	return Stall{}, false
}

// stalledStandbys returns the standbys whose connections are of no use now. After the leader's own link was down, one that commits
// wait for gets its time again, because TCP pauses between its attempts.
func (s *Situation) stalledStandbys() (out []events.NodeName) {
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

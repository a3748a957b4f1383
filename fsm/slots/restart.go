package slots

import (
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
)

// A standby needs a restart to install the copies of logical slots that it has fetched (ADR 0028). This file decides
// when.

const (
	// copyQuietTime is how long no other member must have been restarting before this one restarts. In that time the store
	// shows a restart that has just begun.
	copyQuietTime = time.Second
	// copyTimeout is how long a member that never finishes its start holds the others up.
	copyTimeout = 5 * time.Minute
)

// noteTurn records the times by which standbys take turns to restart.
func (w *Progress) noteTurn(s *Situation) {
	if len(s.Postgres.SlotCopies) == 0 {
		w.Fetched, w.Calm = 0, 0
		return
	}
	if w.Fetched == 0 || s.Settings.Pause {
		w.Fetched = s.Now
	}
	if w.restartBlocked(s) != "" {
		w.Calm = 0
	} else if w.Calm == 0 {
		w.Calm = s.Now
	}
}

// restartBlocked returns why a standby should not be restarted now, or "" if it may be.
func (w *Progress) restartBlocked(s *Situation) string {
	streams := s.Following && s.OnLeadersTimeline() && s.Postgres.Streaming
	switch f := s.View.Failover; {
	case s.Settings.Pause:
		return "maintenance mode is on"
	case !streams || s.StoreDown:
		return "this member is not streaming on the leader's timeline, or can't reach the DCS"
	case f.Pending() && f.ScheduledAt == "":
		return "the leader is about to change"
	}
	for _, m := range s.View.Members {
		away := slices.Contains([]string{"stopping", "restarting", "starting"}, m.State)
		awaited := m.Name == s.View.Leader.Name || s.Now.Sub(w.Fetched) < copyTimeout
		if away && m.Name != s.Self && awaited {
			return string(m.Name) + " is " + m.State
		}
	}
	return ""
}

// Turn returns when this standby may restart, or 0 if it may not for now. Standbys with fetched copies publish a
// pending restart, and go in the order of their names. Each earlier one gets just enough time to leave the sync key and
// begin. It gets no more, because its pending restart may be one that waits for an operator.
func (w *Progress) Turn(s *Situation) events.Instant {
	if w.Calm == 0 {
		return 0
	}
	wait := copyQuietTime
	for _, m := range s.View.Members {
		if m.PendingRestart && m.Name < s.Self && m.Name != s.View.Leader.Name {
			wait += 2 * (s.Settings.LoopWait + copyQuietTime)
		}
	}
	return max(w.Calm, restartAfter(w.Copies, s.Postgres.SlotCopies...)).Add(wait)
}

// restartAfter returns the earliest time at which one of these slots may cause a restart.
func restartAfter(copies []Copy, names ...string) (earliest events.Instant) {
	for n, name := range names {
		i := slices.IndexFunc(copies, func(c Copy) bool { return c.Name == name })
		if i < 0 {
			return 0
		}
		if n == 0 || copies[i].RestartAfter < earliest {
			earliest = copies[i].RestartAfter
		}
	}
	return earliest
}

// Restart says whether the standby is to be restarted now for the copies that it has fetched. working is set while
// any job has no outcome.
func (w *Progress) Restart(s *Situation, working bool) (bool, string) {
	names := slices.DeleteFunc(slices.Clone(s.Postgres.SlotCopies), func(name string) bool {
		return !Named(s.Copied(), name)
	})
	text := "PostgreSQL needs a restart to install its copies of logical slots (" + strings.Join(names, ", ") + ")"
	turn := w.Turn(s)
	hasTurn := turn != 0 && s.Now >= turn
	switch {
	case len(names) == 0 || s.Promoted:
		return false, "no copy of a logical slot waits for a restart"
	case s.Now < restartAfter(w.Copies, names...):
		return false, text + ", but was restarted for that only recently"
	case s.MayAct:
		return true, text + ", without which their consumers would miss changes after the promotion"
	case w.restartBlocked(s) != "":
		return false, text + ", but " + w.restartBlocked(s)
	case !hasTurn || working && w.Logical.Notable:
		return false, text + ", and is waiting for its turn"
	default:
		return true, text
	}
}

// CountRestart backs off restarts that lead to no safe copy, from one a minute to about one an hour. Each slot has its own
// backoff, so that it delays no other.
func (w *Progress) CountRestart(s *Situation) {
	for _, name := range s.Postgres.SlotCopies {
		w.Copies = slices.Clone(w.Copies)
		i := slices.IndexFunc(w.Copies, func(c Copy) bool { return c.Name == name })
		if i < 0 { // an earlier run of the agent has fetched it
			i, w.Copies = len(w.Copies), append(w.Copies, Copy{Name: name, Since: s.Now})
		}
		c := &w.Copies[i]
		c.RestartAfter = s.Now.Add(time.Minute << min(c.Restarts, 6))
		c.Restarts++
		w.Fetched, w.Calm, w.Logical.Again = 0, 0, 0
	}
}

// RestartDue reports whether a standby is about to be restarted. That ends within minutes: a copy that can't be fetched until
// a consumer reads on is not waited for.
func (w *Progress) RestartDue(s *Situation) bool {
	if s.Settings.Pause {
		return false
	}
	return slices.ContainsFunc(s.Copied(), func(p events.PermanentSlot) bool {
		var missingFor time.Duration
		if i := slices.IndexFunc(w.Copies, func(c Copy) bool { return c.Name == p.Name && !c.Safe }); i >= 0 {
			missingFor = s.Now.Sub(w.Copies[i].Since)
		}
		have := s.Slot(p.Name)
		switch {
		case restartAfter(w.Copies, p.Name).Sub(s.Now) > CopyGrace:
			return false
		case slices.Contains(s.Postgres.SlotCopies, p.Name):
			return s.Postgres.Streaming || missingFor <= CopyGrace
		case have != nil && !have.Lost:
			return false
		case w.Logical.Failed != "" && s.LeaderSlot(p.Name) < s.Postgres.Data.RedoLSN:
			return missingFor <= min(2*s.Settings.LoopWait, CopyGrace) // time for the leader to publish that the consumer has advanced
		default:
			return missingFor <= CopyGrace
		}
	})
}

// ForgetCopies is for a data directory that is replaced: the new one starts without a history of failed copies.
func (w *Progress) ForgetCopies() {
	w.Copies, w.Logical.Failed = nil, ""
}

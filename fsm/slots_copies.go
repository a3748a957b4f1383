package fsm

import (
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/slots"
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

// copyChecked records the position from which on the primary protects the copy that it was asked about.
func (s *State) copyChecked(from events.LSN) {
	w := &s.Permanent
	if i := slices.IndexFunc(w.Copies, func(c slots.Copy) bool { return c.Name == w.Checked }); i >= 0 {
		w.Copies = slices.Clone(w.Copies)
		w.Copies[i].From = from
	}
}

// inheritCopies records, when a standby takes over, what that means for the consumers of its slots.
func (s *State) inheritCopies() {
	s.Permanent.Inherited = nil
	if !s.standbyUp() {
		return
	}
	local := s.slotSituation()
	for _, p := range local.Copied() {
		at := max(local.LastKnown(p.Name), local.SeenSlot(p.Name).LSN)
		s.Permanent.Inherited = append(s.Permanent.Inherited, events.SlotAt{Name: p.Name, LSN: at})
	}
	// A missing slot is noted before the promotion, because some consumers then create it themselves.
	for _, r := range s.SlotReports() {
		have := local.Slot(r.Name)
		lacks := have == nil || have.Lost || !r.Logical && local.Gap(r.Name)
		if lacks && !slices.Contains(s.pg().SlotCopies, r.Name) && local.LastKnown(r.Name) != 0 {
			s.addLoss(events.SlotLoss{Name: r.Name, Why: "the cluster had it, and " + string(s.Self) + " took over without a usable copy"})
		}
	}
	for _, c := range s.Permanent.Copies {
		if !c.Safe && local.Slot(c.Name) != nil {
			s.noteSlot(slots.Unsafe, c.Name,
				"this member takes over before its copy was found safe: decoding changes that the consumer already has may fail")
		}
	}
}

// noteCopyTurn records the times by which standbys take turns to restart.
func (s *State) noteCopyTurn() {
	w := &s.Permanent
	if len(s.pg().SlotCopies) == 0 {
		w.Fetched, w.Calm = 0, 0
		return
	}
	if w.Fetched == 0 || s.Settings.Pause {
		w.Fetched = s.Now
	}
	if s.copyRestartBlocked() != "" {
		w.Calm = 0
	} else if w.Calm == 0 {
		w.Calm = s.Now
	}
}

// copyRestartBlocked returns why a standby should not be restarted now, or "" if it may be.
func (s *State) copyRestartBlocked() string {
	switch f := s.view().Failover; {
	case s.Settings.Pause:
		return "maintenance mode is on"
	case s.Phase != Following || !s.slotSituation().OnLeadersTimeline() || !s.pg().Streaming || s.Store.DownSince != 0:
		return "this member is not streaming on the leader's timeline, or can't reach the DCS"
	case f.Pending() && f.ScheduledAt == "":
		return "the leader is about to change"
	}
	for _, m := range s.view().Members {
		away := slices.Contains([]string{"stopping", "restarting", "starting"}, m.State)
		if away && m.Name != s.Self && (m.Name == s.leader().Name || s.Now.Sub(s.Permanent.Fetched) < copyTimeout) {
			return string(m.Name) + " is " + m.State
		}
	}
	return ""
}

// copyTurn returns when this standby may restart, or 0 if it may not for now. Standbys with fetched copies publish a
// pending restart, and go in the order of their names. Each earlier one gets just enough time to leave the sync key and
// begin. It gets no more, because its pending restart may be one that waits for an operator.
func (s *State) copyTurn() events.Instant {
	if s.Permanent.Calm == 0 {
		return 0
	}
	wait := copyQuietTime
	for _, m := range s.view().Members {
		if m.PendingRestart && m.Name < s.Self && m.Name != s.leader().Name {
			wait += 2 * (s.Settings.LoopWait + copyQuietTime)
		}
	}
	return max(s.Permanent.Calm, s.Permanent.RestartAfter).Add(wait)
}

// copyRestart says whether the standby is to be restarted now for the copies that it has fetched.
func (s *State) copyRestart() (bool, string) {
	names := slices.DeleteFunc(slices.Clone(s.pg().SlotCopies), func(name string) bool {
		return !slots.Named(s.slotSituation().Copied(), name)
	})
	text := "PostgreSQL needs a restart to install its copies of logical slots (" + strings.Join(names, ", ") + ")"
	switch turn := s.copyTurn(); {
	case len(names) == 0 || s.Postgres.Promoted:
		return false, "no copy of a logical slot waits for a restart"
	case s.Now < s.Permanent.RestartAfter:
		return false, text + ", but was restarted for that only recently"
	case s.mayActAsLeader():
		return true, text + ", without which their consumers would miss changes after the promotion"
	case s.copyRestartBlocked() != "":
		return false, text + ", but " + s.copyRestartBlocked()
	case turn == 0 || s.Now < turn || s.InFlight(SyncSlots{}) && s.Permanent.Logical.Notable:
		return false, text + ", and is waiting for its turn"
	default:
		return true, text
	}
}

// countCopyRestart backs off restarts that lead to no safe copy, from one a minute to about one an hour.
func (s *State) countCopyRestart() {
	if w := &s.Permanent; len(s.pg().SlotCopies) > 0 {
		w.RestartAfter = s.Now.Add(time.Minute << min(w.Restarts, 6))
		w.Restarts++
		w.Fetched, w.Calm, w.Logical.Again = 0, 0, 0
	}
}

// RestartDue reports whether this standby is about to be restarted for copies of logical slots, so that commands can wait for
// that. It ends within minutes: a copy that can't be fetched until a consumer reads on is not waited for.
func (s *State) RestartDue() bool {
	w := &s.Permanent
	switch {
	case s.Phase == Restarting:
		return len(s.pg().SlotCopies) > 0
	case s.Phase != Following && s.Phase != Starting, s.Settings.Pause, w.RestartAfter.Sub(s.Now) > slots.CopyGrace:
		return false
	}
	local := s.slotSituation()
	return slices.ContainsFunc(local.Copied(), func(p events.PermanentSlot) bool {
		var missingFor time.Duration
		if i := slices.IndexFunc(w.Copies, func(c slots.Copy) bool { return c.Name == p.Name && !c.Safe }); i >= 0 {
			missingFor = s.Now.Sub(w.Copies[i].Since)
		}
		have := local.Slot(p.Name)
		switch {
		case slices.Contains(s.pg().SlotCopies, p.Name):
			return s.pg().Streaming || missingFor <= slots.CopyGrace
		case have != nil && !have.Lost:
			return false
		case w.Logical.Failed != "" && local.LeaderSlot(p.Name) < s.pg().Data.RedoLSN:
			return missingFor <= min(2*s.Settings.LoopWait, slots.CopyGrace) // time for the leader to publish that the consumer has advanced
		default:
			return missingFor <= slots.CopyGrace
		}
	})
}

// forgetCopies is for a data directory that is replaced: the new one starts without a history of failed copies.
func (s *State) forgetCopies() {
	w := &s.Permanent
	w.Copies, w.Restarts, w.RestartAfter, w.Logical.Failed = nil, 0, 0, ""
}

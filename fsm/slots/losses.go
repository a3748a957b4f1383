package slots

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// The primary records in the status key which consumers have missed changes.

// Losses returns the losses that no operator has acknowledged yet.
func (w *Progress) Losses(status events.Status) []events.SlotLoss {
	all := slices.Clone(status.SlotLosses)
	for _, loss := range w.Unrecorded {
		if !covers(all, loss) {
			all = append(slices.DeleteFunc(all, func(unsure events.SlotLoss) bool { return unsure.Name == loss.Name }), loss)
		}
	}
	return all
}

// covers reports whether the list has a loss of that slot that is at least as certain.
func covers(all []events.SlotLoss, loss events.SlotLoss) bool {
	return slices.ContainsFunc(all, func(l events.SlotLoss) bool { return l.Name == loss.Name && (!l.Unsure || loss.Unsure) })
}

// addLoss records the loss of a permanent slot, and reports whether that is news.
func (w *Progress) addLoss(s *Situation, loss events.SlotLoss) bool {
	i := slices.IndexFunc(s.Settings.Slots, func(p events.PermanentSlot) bool { return p.Name == loss.Name })
	if i < 0 {
		return false
	}
	if !s.Settings.Slots[i].Logical() {
		if s.OfMember(loss.Name) || !s.Gap(loss.Name) { // a member that lacks WAL says so itself
			return false
		}
		loss.Physical, loss.Unsure = true, true
	}
	if covers(w.Losses(s.View.Status), loss) {
		return false
	}
	loss.At = time.Unix(0, s.Wall).UTC().Format(time.RFC3339)
	w.Unrecorded = append(slices.Clone(w.Unrecorded), loss)
	return true
}

// noteLosses takes the losses from the notes. A former leader forgets the losses that it could not record. Its successor
// notices a missing slot by itself, but not WAL that was lost before it took over.
func (w *Progress) noteLosses(s *Situation) (lost bool) {
	w.Unrecorded = slices.DeleteFunc(slices.Clone(w.Unrecorded), func(l events.SlotLoss) bool {
		return !s.Holds || covers(s.View.Status.SlotLosses, l)
	})
	for _, n := range w.Notes {
		if n.Kind == Recreated || n.Kind == Ahead {
			lost = w.addLoss(s, events.SlotLoss{Name: n.Slot, Why: n.Why}) || lost
		}
	}
	return lost
}

// inheritCopies records, when a standby takes over, what that means for the consumers of its slots.
func (w *Progress) inheritCopies(s *Situation) (lost bool) {
	w.Inherited = nil
	if p := s.Postgres; !p.Running || !p.Ready || !p.InRecovery {
		return false
	}
	for _, p := range s.Copied() {
		at := max(s.LastKnown(p.Name), s.SeenSlot(p.Name).LSN)
		w.Inherited = append(w.Inherited, events.SlotAt{Name: p.Name, LSN: at})
	}
	// A missing slot is noted before the promotion, because some consumers then create it themselves.
	for _, r := range s.Reports() {
		have := s.Slot(r.Name)
		unusable := have == nil || have.Lost
		lacks := unusable || !r.Logical && s.Gap(r.Name)
		if lacks && !slices.Contains(s.Postgres.SlotCopies, r.Name) && s.LastKnown(r.Name) != 0 {
			why := "the cluster had it, and " + string(s.Self) + " took over without a usable copy"
			lost = w.addLoss(s, events.SlotLoss{Name: r.Name, Why: why}) || lost
		}
	}
	for _, c := range w.Copies {
		if !c.Safe && s.Slot(c.Name) != nil {
			w.Note(Unsafe, c.Name,
				"this member takes over before its copy was found safe: decoding changes that the consumer already has may fail")
		}
	}
	return lost
}

// noteAhead records the consumers that had read beyond the position at which this leader was promoted. Only the history
// key has that position, since the last observation of the standby may have been a loop_wait old.
func (w *Progress) noteAhead(s *Situation) {
	h := s.View.History
	if !s.PrimaryUp || len(h.Lines) == 0 || h.Timeline() != s.Postgres.Timeline {
		return
	}
	for _, at := range w.Inherited {
		if fork := h.Lines[len(h.Lines)-1].LSN; at.LSN > fork {
			w.Note(Ahead, at.Name, fmt.Sprintf("its consumer had confirmed %s, and %s took over at %s", at.LSN, s.Self, fork))
		}
	}
	w.Inherited = nil
}

// GaveUp is what a member's key last said about diverged WAL that the member has discarded.
type GaveUp struct {
	Member events.NodeName `json:"member"`
	What   string          `json:"what,omitempty"`
}

// NoteDivergedWAL records a possible loss when a member is seen to discard diverged WAL. A primary that was cut off
// could not publish how far its consumers had read. So any of them may have read that WAL, unless
// synchronized_standby_slots held them back. What a member reports when it is first seen is old news, and is ignored.
func (w *Progress) NoteDivergedWAL(s *Situation) (lost bool) {
	for _, m := range s.View.Members {
		i := slices.IndexFunc(w.GaveUp, func(g GaveUp) bool { return g.Member == m.Name })
		if i < 0 {
			w.GaveUp = append(slices.Clone(w.GaveUp), GaveUp{m.Name, m.GivenUp})
		}
		if i < 0 || m.GivenUp == "" || m.GivenUp == w.GaveUp[i].What {
			continue
		}
		w.GaveUp = slices.Clone(w.GaveUp)
		w.GaveUp[i].What = m.GivenUp
		for _, p := range s.Permanent() {
			have := s.Slot(p.Name)
			holdsConsumers := s.HoldsConsumers && s.Settings.Sync
			held := holdsConsumers && have != nil && have.Failover
			if s.Holds && !held && p.Logical() {
				why := fmt.Sprintf("it may have read the diverged WAL that %s discarded when it rejoined", m.Name)
				lost = w.addLoss(s, events.SlotLoss{Name: p.Name, Why: why, Unsure: true}) || lost
			}
		}
	}
	return lost
}

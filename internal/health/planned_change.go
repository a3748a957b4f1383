package health

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// plannedFor is how long a planned change may take before its effects count as problems.
const plannedFor = 20 * time.Second

// PlannedKind names a change that an operator has asked for.
type PlannedKind string

// The kinds. HandedOver is the successor's view, which can't tell by itself whether a switchover was planned.
const (
	Switchover PlannedKind = "switchover"
	Restart    PlannedKind = "restart"
	HandedOver PlannedKind = "handed-over"
)

// Planned is a change that has begun on a member within plannedFor.
type Planned struct {
	Kind PlannedKind `json:"kind"`
	// From is the member that stops. To is its successor, if that is known.
	From events.NodeName `json:"from"`
	To   events.NodeName `json:"to,omitempty"`
}

// PlannedWatch remembers a member's latest planned change, which the state forgets with the next phase. The zero value is ready
// for use.
type PlannedWatch struct {
	latest atomic.Pointer[plannedAt]
	// leader is the last leader that was seen while following. It belongs to the caller of Stepped.
	leader events.NodeName
}

type plannedAt struct {
	Planned
	since events.Instant
}

// Stepped takes the state after each step. Only one goroutine may call it.
func (w *PlannedWatch) Stepped(s *fsm.State) {
	var now Planned
	switch leader := s.Store.View.Leader.Name; {
	case (s.Phase == fsm.Demoting || s.Phase == fsm.Stopping) && s.Demote.Planned:
		now = Planned{Switchover, s.Self, s.Demote.To}
	case s.Phase == fsm.Restarting:
		now = Planned{Kind: Restart, From: s.Self}
	case s.Phase == fsm.Promoting && s.Last.Trigger == fsm.HandedOver && w.leader != "":
		now = Planned{HandedOver, w.leader, s.Self}
	case s.Phase == fsm.Demoting || s.Phase == fsm.Reviving:
		w.latest.Store(nil)
	case s.Phase == fsm.Leading:
		w.leader = ""
	case leader != "" && leader != s.Self:
		w.leader = leader
	}
	if now.Kind != "" {
		w.latest.Store(&plannedAt{now, s.Since})
	}
}

// Recent returns the change that has begun within plannedFor, or the zero value. The receiver may be nil.
func (w *PlannedWatch) Recent(now events.Instant) Planned {
	if w != nil {
		if p := w.latest.Load(); p != nil && now.Sub(p.since) < plannedFor {
			return p.Planned
		}
	}
	return Planned{}
}

// plannedChanges returns those that are going well.
func (a *assessor) plannedChanges() (changes []Planned) {
	for _, r := range a.Reports {
		p := r.Planned
		// A former leader that answers says itself whether it has planned to stop.
		if p.Kind != "" && (p.Kind != HandedOver || a.report(p.From).down()) && !a.report(p.To).down() {
			changes = append(changes, p)
		}
	}
	return changes
}

// excusePlanned turns the effects of a planned change into notes. It does nothing if something else is critical, because
// the change may then not be going well.
func (a *assessor) excusePlanned() {
	excused := map[int]Planned{}
	for i, p := range a.Problems {
		changes := a.plannedChanges()
		if at := slices.IndexFunc(changes, func(c Planned) bool { return a.follows(p, c) }); at >= 0 {
			excused[i] = changes[at]
		} else if p.Severity == Critical && a.Writable != Yes && !lasting[p.Code] {
			return
		}
	}
	for i := len(a.Problems) - 1; i >= 0; i-- {
		if change, is := excused[i]; is {
			a.Problems[i].Severity = Note
			a.excused, a.planned = append(a.excused, a.Problems[i]), change
		}
	}
}

// lasting are the critical problems that have no bearing on a planned change.
var lasting = map[Code]bool{ArchiveGap: true, ArchiveFailing: true, SlotLostChanges: true, DataDamaged: true}

// follows reports whether the problem is a passing effect of the change.
func (a *assessor) follows(p Problem, c Planned) bool {
	r := a.report(p.Member)
	ofPrimary := c.Kind != Restart || c.From == a.Leader
	switch p.Code {
	case NoPrimary:
		_, stuck := a.troubled(NoPrimary)
		moving := r.Planned.Kind != "" || r.Member != c.From && r.Phase != fsm.Leading && r.Phase != fsm.Reviving && r.Phase != fsm.Demoting
		return ofPrimary && !a.Rules.Paused && (p.Member == "" && !stuck || p.Member != "" && moving)
	case CommitsBlocked, NoSuccessor, NotSynchronous, SiteNoStandby, SiteCommitsLocal, SiteNoSuccessor:
		returning := slices.ContainsFunc(a.Problems, func(q Problem) bool {
			return (q.Code == MemberNotReady || q.Code == NotStreaming) && a.follows(q, c)
		})
		streaming := len(a.members(func(r Report) bool { return r.Streaming && !r.Key.Tags.NoFailover })) > 0
		return (returning || streaming) && !lacksMajority(p) && !a.leader.LocalCommit && !a.leader.Unconfirmed
	case MemberNotReady, NotStreaming, Lagging, SlotWouldBeLost:
		copying := r.Phase == fsm.Cloning
		return (ofPrimary || p.Member == c.From) && r.Key.Stranded == "" && r.Standstill == "" && !copying
	}
	return false
}

func (a *assessor) isPlanned(p Problem) bool {
	return slices.ContainsFunc(a.excused, func(q Problem) bool { return q.Code == p.Code && q.Member == p.Member && q.Title == p.Title })
}

// wordPlanned words the group of a planned change's effects.
func (a *assessor) wordPlanned(g *Group) bool {
	c := a.planned
	g.Effects = slices.Insert(g.Effects, 0, g.Problem)
	to := cmp.Or(c.To, a.Leader)
	switch {
	case c.Kind == Restart:
		g.Title = fmt.Sprintf("A restart of %s is under way.", c.From)
	case to == "" || to == c.From:
		g.Title = fmt.Sprintf("A switchover from %s is under way.", c.From)
	default:
		g.Title = fmt.Sprintf("A switchover from %s to %s is under way.", c.From, to)
	}
	g.Code, g.Member, g.Cause, g.Remedy = PlannedChange, c.From, "", "Wait: it ends by itself."
	return true
}

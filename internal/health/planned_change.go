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

const (
	// plannedFor is how long a planned change may take before its effects count as problems.
	plannedFor = 20 * time.Second
	// reconnectWithin is how long they may outlast it. A standby tries again after wal_retrieve_retry_interval, 5 s by default.
	reconnectWithin = 7 * time.Second
	// catchesUp is the WAL that a standby may have missed meanwhile.
	catchesUp = 4 * inFlight
)

// PlannedKind names a change that an operator has asked for.
type PlannedKind string

// The kinds. HandedOver is the successor's view, which can't tell by itself whether a switchover was planned.
const (
	Switchover PlannedKind = "switchover"
	Restart    PlannedKind = "restart"
	HandedOver PlannedKind = "handed-over"
)

// Planned is a change that is under way on a member, or has only just ended.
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

// plannedAt has when a change began, and when the member was back in a role, or 0.
type plannedAt struct {
	Planned
	since, done events.Instant
}

// Stepped takes the state after each step. Only one goroutine may call it.
func (w *PlannedWatch) Stepped(s *fsm.State) {
	handsOver := s.Demote.Planned || s.Demote.HandOff && s.Demote.Relayed != 0 // a primary, or a standby leader that works
	begin := func(p Planned) { w.latest.Store(&plannedAt{Planned: p, since: s.Since}) }
	leads := s.Phase == fsm.Leading || s.Phase == fsm.Relaying
	switch p := w.latest.Load(); {
	case (s.Phase == fsm.Demoting || s.Phase == fsm.Stopping) && handsOver:
		begin(Planned{Switchover, s.Self, s.Demote.To})
	case s.Phase == fsm.Restarting:
		begin(Planned{Kind: Restart, From: s.Self})
	case s.Phase == fsm.Promoting && s.Last.Trigger == fsm.HandedOver && w.leader != "":
		begin(Planned{HandedOver, w.leader, s.Self})
	case s.Phase == fsm.Demoting || s.Phase == fsm.Reviving:
		w.latest.Store(nil)
	case p != nil && p.done == 0 && (leads || s.Phase == fsm.Following && s.Postgres.State.Streaming):
		w.latest.Store(&plannedAt{p.Planned, p.since, s.Now})
	}
	if leader := s.Store.View.Leader.Name; leads {
		w.leader = ""
	} else if leader != "" && leader != s.Self {
		w.leader = leader
	}
}

// Recent returns the change that is under way or has only just ended, and how long ago it began. It returns the zero values if
// there is none. The receiver may be nil.
func (w *PlannedWatch) Recent(now events.Instant) (Planned, time.Duration) {
	if w != nil {
		if p := w.latest.Load(); p != nil && now.Sub(p.since) < plannedFor && (p.done == 0 || now.Sub(p.done) < reconnectWithin) {
			return p.Planned, now.Sub(p.since)
		}
	}
	return Planned{}, 0
}

// plannedChanges returns those that are going well, the newest first.
func (a *assessor) plannedChanges() (changes []Planned) {
	byAge := func(x, y Report) int { return cmp.Compare(x.PlannedAge, y.PlannedAge) }
	for _, r := range slices.SortedStableFunc(slices.Values(a.Reports), byAge) {
		p, from := r.Planned, a.report(r.Planned.From)
		// A former leader says itself whether it has planned to stop, unless it is gone, or runs Patroni or an older Regent.
		if p.Kind != "" && (p.Kind != HandedOver || from.Remote == nil) && !a.report(p.To).down() {
			changes = append(changes, p)
		}
	}
	return changes
}

// excusePlanned turns the effects of a planned change into notes. It does nothing if something else is critical, because
// the change may then not be going well.
func (a *assessor) excusePlanned() {
	excused := map[int]Planned{}
	changes := a.plannedChanges()
	for i, p := range a.Problems {
		if at := slices.IndexFunc(changes, func(c Planned) bool { return a.follows(p, c) }); at >= 0 {
			excused[i] = changes[at]
		} else if p.Severity == Critical && a.Writable != Yes && !lasting[p.Code] {
			return
		}
	}
	for i := range a.Problems {
		if change, is := excused[i]; is {
			a.Problems[i].Severity = Note
			a.excused, a.planned = append(a.excused, a.Problems[i]), cmp.Or(a.planned, change)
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
		moving := r.Planned.Kind != "" || r.Member != c.From && r.Phase != fsm.Reviving && r.Phase != fsm.Demoting
		return ofPrimary && (p.Member == "" && !stuck || p.Member != "" && moving && r.Phase != fsm.Leading)
	case CommitsBlocked, NoSuccessor, NotSynchronous, SiteNoStandby, SiteCommitsLocal, SiteNoSuccessor:
		return a.standbyIsDue(c) && !lacksMajority(p) && !a.leader.LocalCommit && !a.leader.Unconfirmed
	case MemberNotReady, NotStreaming, Lagging, SlotWouldBeLost:
		lasts := r.Key.Stranded != "" || r.Standstill != "" || r.Phase == fsm.Cloning || p.Code == Lagging && a.behind(r) > catchesUp
		return (ofPrimary || p.Member == c.From) && !lasts
	}
	return false
}

// standbyIsDue reports whether the cluster lacks a standby only because of the change: one is on its way back, or all are well and
// the leader has yet to choose among them.
func (a *assessor) standbyIsDue(c Planned) bool {
	able, returning, othersWell := false, false, true
	for _, r := range a.Reports {
		if r.Member == a.Leader || r.Member == c.From && r.down() {
			continue
		}
		counts := !r.Key.Tags.NoFailover && !r.Key.Tags.NoSync
		i := a.standbyObstacle(r.Member)
		switch {
		case i >= 0 && !a.follows(a.Problems[i], c):
			if a.inSync(r.Member) {
				return false
			}
			othersWell = false
		case counts:
			able, returning = true, returning || i >= 0
		}
	}
	return returning || able && othersWell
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

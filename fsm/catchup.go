package fsm

import (
	"fmt"

	"github.com/pgregent/regent/events"
)

// A member may have more WAL than whoever can lead: it is tagged nofailover, or cut off from the store. What
// it has is streamed from it before somebody leads without that.

// spare reports whether the peer has WAL that this member lacks and can get from it: both are standbys on
// one timeline, so what the peer has goes on where ours ends.
func (s *State) spare(p events.Peer) bool {
	_, known := s.peerUpstream(p.Name)
	return known && p.Reachable && !p.Primary && !p.AtLeast && p.Position > s.position() && p.Timeline == s.pg().Timeline &&
		!s.Postgres.Wrote && !s.complete()
}

func (s *State) peerUpstream(n events.NodeName) (events.Upstream, bool) {
	m, _ := s.peer(n)
	return m.Upstream()
}

// passedOver reports that the peer will not lead: it may not, or an operator has chosen this member in synchronous mode.
func (s *State) passedOver(p events.Peer) bool { return !p.MayLead() || s.chosen() && s.syncActive() }

// sparesFirst: the peer will not lead, and what it has is to be got from it. That is given up when nothing has come for as long as
// any member that may have more is waited for.
func (s *State) sparesFirst(p events.Peer) (bool, string) {
	idle := min(s.freeFor(), s.Now.Sub(s.Race.Gained))
	if s.chosen() {
		idle = min(idle, s.Now.Sub(s.Store.AskedAt))
	}
	if !s.passedOver(p) || !s.spare(p) || idle >= s.comebackWait() {
		return false, ""
	}
	if p.MayLead() {
		return true, fmt.Sprintf("%s has WAL up to %s, which is got from it first", p.Name, p.Position)
	}
	return true, fmt.Sprintf("%s may not lead, and has WAL up to %s, which is got from it first", p.Name, p.Position)
}

// catchUp streams from the member that is furthest ahead and doesn't take the lead. One that may lead
// gets the time for that first.
func (e *effects) catchUp() {
	var from events.Peer
	for _, p := range e.Race.Peers {
		idle := e.passedOver(p) || e.Race.Ahead != 0 && e.Now.Sub(e.Race.Ahead) >= e.comebackWait()/4
		if idle && e.spare(p) && p.Position > from.Position {
			from = p
		}
	}
	if from.Name == "" || from.Name == e.Race.Source || e.Race.Kept || e.busy() {
		return
	}
	up, _ := e.peerUpstream(from.Name)
	e.Race.Source, up.NoSlot = from.Name, true // a standby need not keep slots for the others
	e.operate(Follow{Upstream: &up, Timeline: e.pg().Timeline})
}

// endRace ends a race that was not won. A member that was streamed from is left: should it lead, it is followed with a slot.
func (e *effects) endRace() {
	if e.Race.Source != "" {
		e.operate(Follow{})
	}
	e.Race = RaceWork{}
}

// caughtUpRule leaves the member that was streamed from, as every upstream is left before a vote.
func caughtUpRule() rule {
	return rule{
		id: "caught-up", when: func(s *State) (bool, string) {
			return told(s.Race.Source != "", "what "+string(s.Race.Source)+" had is here; it is left before the vote", "nobody was streamed from")
		},
		do:     func(e *effects) { e.beginRace() },
		status: raceStatus,
	}
}

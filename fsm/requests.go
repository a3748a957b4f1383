package fsm

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
)

// This file keeps an operator's requests until they are answered.

// Request is an operator's request that waits for its end.
type Request struct {
	ID      string          `json:"id"`
	Kind    string          `json:"kind"` // switchover, failover, restart, start
	From    events.NodeName `json:"from,omitempty"`
	To      events.NodeName `json:"to,omitempty"`
	Timeout time.Duration   `json:"timeout,omitempty"` // of a restart or start
	At      events.Instant  `json:"at,omitempty"`      // when it came, of a restart or start
	// Primary is set for the start of a server that was a primary.
	Primary bool `json:"primary,omitempty"`
	// Written is the action that writes the request to the failover key.
	Written events.ActionID `json:"written"`
}

func absorbRequest(e *effects) {
	var r Request
	switch ev := e.entry.Event.(type) {
	case events.SwitchoverRequested:
		r = Request{ID: ev.ID, Kind: "switchover", From: ev.From, To: ev.To}
		r.Written = e.order(RequestFailover{From: ev.From, To: ev.To, Site: ev.Site, At: ev.ScheduledAt, DropSlots: ev.DropSlots})
	case events.FailoverRequested:
		r = Request{ID: ev.ID, Kind: "failover", To: ev.To}
		r.Written = e.order(RequestFailover{To: ev.To})
	case events.RestartRequested:
		if ev.Schedule != nil {
			e.absorbSchedule()
			return
		}
		r = Request{ID: ev.ID, Kind: "restart", Timeout: ev.Timeout, At: e.Now}
		if e.Startable() {
			r.Kind, r.Primary = "start", e.pg().Data.WasPrimary() && !e.pg().Data.Standby
		}
	case events.RestartWithdrawn:
		e.absorbSchedule()
		return
	case events.ReinitRequested:
		e.absorbReinit(ev)
		return
	case events.RemovalRequested:
		e.absorbRemoval(ev)
		return
	}
	e.Requests = append(slices.Clone(e.Requests), r)
}

// settle answers one request and forgets it.
func (e *effects) settle(id string, ok bool, text string) {
	var rest []Request
	for _, r := range e.Requests {
		if r.ID != id {
			rest = append(rest, r)
		}
	}
	e.Requests = rest
	e.order(Respond{ID: id, OK: ok, Text: text})
}

// outcomeRequest tells the operator whether a request was written to the failover key.
func (e *effects) outcomeRequest(ev events.ActionFinished) {
	for _, r := range e.Requests {
		if r.Written != ev.ID || r.Kind == "restart" {
			continue
		}
		text := "requested"
		switch ev.Class {
		case events.Done:
		case events.Unknown:
			text = strings.ToUpper(r.Kind[:1]) + r.Kind[1:] + " status unknown"
		default:
			text = "failed to write " + r.Kind + " key into DCS"
		}
		e.settle(r.ID, ev.Class == events.Done, text)
		return
	}
}

// rejoinedWithin is how long a requested restart waits for a running server to finish rejoining.
const rejoinedWithin = 30 * time.Second

// refuseRestarts answers the restart requests that can't be carried out now. An operator's restart must not happen
// hours later.
func (e *effects) refuseRestarts() {
	for _, r := range slices.Clone(e.Requests) {
		switch {
		case r.Kind == "start":
			e.settleStart(r)
		case r.Kind != "restart" || r.ID == e.Restart.ID:
		case e.storeHasOtherCluster() && !e.holdsLock():
			e.settle(r.ID, false, events.WhyNoRestart+": "+e.displacement())
		case e.Phase == Restarting:
			e.settle(r.ID, false, "restart already in progress")
		case e.Phase == Leading && e.ReadOnly():
			e.settle(r.ID, false, events.WhyNoRestart+" as a primary: "+e.whyReadOnly())
		case e.Phase == Leading && !e.serverRestartable():
			e.settle(r.ID, false, events.WhyNoRestart+" as a primary without the leader lock")
		case e.Phase == Rejoining && e.pg().Running && e.Now < r.At.Add(rejoinedWithin):
			// It will follow again in a moment, for example after a restart of the leader.
		case e.Phase != Leading && e.Phase != Following && e.Phase != Relaying:
			e.settle(r.ID, false, fmt.Sprintf("%s while the member is %s", events.WhyNoRestart, e.Phase))
		}
	}
}

// Startable reports whether maintenance mode keeps PostgreSQL down, so that an operator's restart starts it. It is
// started as a standby. Only the last leader's primary then races for the leader lock.
func (s *State) Startable() bool {
	rests := (s.Phase == Joining || s.Phase == Rejoining) && !s.operationRuns()
	stopped := s.Postgres.Known && !s.pg().Running && s.pg().Data.Content == events.DataCluster
	return s.Settings.Pause && rests && stopped
}

// restartsPrimary reports whether an operator waits for the start of a primary's data, and no other member is known to
// have led since. That is not decided when the request comes, because the data may have been upgraded a moment before.
func (s *State) restartsPrimary() bool {
	if !slices.ContainsFunc(s.Requests, func(r Request) bool { return r.Primary }) {
		return false
	}
	_, timeline := s.pg().Data.End()
	latest := s.view().History.Timeline() <= timeline && !s.storeOutdated()
	ledLast := s.Memory.Leader == s.Self || s.Memory.Leader == "" // one that remembers no leader counts as the last (S11)
	return s.holdsLock() || latest && ledLast
}

// startAnswerAt returns when an operator's start is answered at the latest.
func (s *State) startAnswerAt(r Request) events.Instant {
	if r.Timeout > 0 {
		return r.At.Add(r.Timeout)
	}
	return r.At.Add(max(s.Settings.PrimaryStartTimeout, time.Minute))
}

// settleStart answers an operator's start when PostgreSQL is up, or will not be in time.
func (e *effects) settleStart(r Request) {
	// A former primary that doesn't win the leader lock soon stays a standby.
	mayStillLead := e.holdsLock() || e.phaseAge() < e.situation().ComebackWait()
	races := e.restartsPrimary() && e.standbyUp() && mayStillLead
	up := e.pg().Ready && !e.operationRuns()
	hasRole := e.Phase == Following || e.Phase == Racing || e.Phase == Leading
	switch {
	case up && hasRole && !races:
		e.settle(r.ID, true, "restarted successfully")
	case e.Phase == Stopping || e.Phase == Stopped || e.Now >= e.startAnswerAt(r):
		e.settle(r.ID, false, "postgres is still starting")
	}
}

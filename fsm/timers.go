package fsm

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
)

// tick runs once per loop_wait, and has PostgreSQL observed. It also reads the store until a read has been answered, since no
// lease is requested before that.
func (e *effects) tick() {
	e.NextTick = e.Now.Add(e.Settings.LoopWait)
	e.order(ObservePostgres{})
	if !e.storeWasRead() || e.Settings.Pause && e.Pause.Revision == 0 {
		e.readStore()
	}
	e.guardReplacement()
	e.Publish.tick()
}

// wake sets the timer to the nearest future deadline. The rules of this step have already seen those that have passed.
func (e *effects) wake() {
	var next SetTimer
	for _, d := range e.deadlines() {
		if d.At > e.Now && (next.At == 0 || d.At < next.At) {
			next = d
		}
	}
	if next.At != 0 && next != e.Timer {
		e.Timer = next
		e.order(next)
	}
}

// Names of deadlines that have events of their own.
const (
	TimerTick         = "tick"
	TimerBelief       = "belief"
	TimerStartTimeout = "primary_start_timeout"
)

// deadlines lists the instants at which a rule could come to another result. The waits that have no timer, and end with the next
// step, are marked in state_fields.txt.
func (s *State) deadlines() []SetTimer {
	if s.Phase == Stopped {
		return nil
	}
	d := []SetTimer{
		{TimerTick, s.NextTick},
		{"renew", s.renewAt()},
		{"grant", s.Lease.GrantAfter},
		{"look", s.Postgres.Look},
		{"slots", s.Postgres.SlotsAgain},
		{"publish", s.Publish.Again},
		{"read", s.Store.RetryAt},
		{"race", s.Race.RetryAt},
		{"rejoin", s.Rejoin.NotBefore},
		{"judge", s.Rejoin.JudgeAfter},
		{"restart", s.Revive.RetryAt},
		{"hand_off", s.Demote.Until},
		{"stop", s.Demote.RetryAt},
		{"leave", s.leaveAt()},
		{"resume", s.resumedEnd()}, {"resume", s.Pause.Until}, {"anew", s.rereadDeadline()},
		{"disarm", s.Keeper.DisarmAfter},
		{"unfit", s.Unfit.Until}, {"unfit", s.Unfit.Retry},
		{"sync", s.Sync.Again},
		{"configure", s.Configuration.Again},
		{"bypass", s.Bypass.Until}, {"leave_sync", s.Sync.LeaveUntil}, {"leave_sync", s.mayAskToLeaveAt()},
		{"move", s.Move.RetryAt},
		{"target", s.Move.RenewAt()},
	}
	d = slices.Concat(d, s.failsafeDeadlines(), s.waitDeadlines(), s.takeoverDeadlines())
	if s.Phase == Starting && s.Rejoin.Stage == rejoinStartAlone {
		d = append(d, SetTimer{"alone", s.Since.Add(aloneGrace)})
	}
	if s.holdsLock() {
		d = append(d, SetTimer{TimerBelief, s.fenceAt()})
	}
	if s.Move.Leads {
		d = append(d, SetTimer{"target_ending", s.Move.FreshUntil()})
	}
	if s.Phase == Stopping && s.Calling() {
		d = append(d, SetTimer{"calls", s.callsEnd()})
	}
	if s.Phase == Init {
		d = append(d, SetTimer{"init", s.Since.Add(s.Settings.TTL)})
	}
	if s.primaryAdoptable() {
		d = append(d, SetTimer{"keeper", s.Keeper.Sent})
	}
	if s.Postgres.Lingers != 0 {
		d = append(d, SetTimer{"lingering", s.Postgres.Lingers.Add(lingerLimit)}, SetTimer{"archiver", s.archiverHangsAt()})
	}
	if s.Phase == Reviving {
		d = append(d, SetTimer{TimerStartTimeout, s.Revive.Deadline})
	}
	if s.Phase == Restarting && s.Restart.Primary {
		d = append(d, SetTimer{TimerStartTimeout, s.restartDeadline()})
	}
	if s.Phase == Following && s.otherLeads() {
		d = append(d, SetTimer{"streaming", s.timeoutEnd()})
	}
	if s.Schedule != nil {
		d = append(d, SetTimer{"scheduled_restart", s.instantOf(s.Schedule.Wall)})
	}
	if t, err := time.Parse(time.RFC3339, s.view().Failover.ScheduledAt); err == nil && s.holdsLock() {
		d = append(d, SetTimer{"scheduled_switchover", s.instantOf(t.UnixNano())})
	}
	for _, g := range s.Gone {
		d = append(d, SetTimer{"initialize", g.At.Add(2 * s.Settings.TTL)})
	}
	return d
}

// TimerEvent is the event that a deadline brings.
func TimerEvent(name string) events.Event {
	switch name {
	case TimerTick:
		return events.Tick{}
	case TimerBelief:
		return events.LeaseLost{Cause: events.LossExpired}
	case TimerStartTimeout:
		return events.PrimaryStartTimeout{}
	default:
		return events.TimerFired{Name: name}
	}
}

// absorbJump handles a freeze or a suspend. Instants keep counting through a suspend, so all deadlines are still right.
// Whatever was read before the jump is stale, and is read again (S24).
func absorbJump(e *effects) {
	e.order(RefreshView{})
	e.NextTick = e.Now
	e.staleRace()
	e.updateHeartbeats((*takeover.Situation).AfterFreeze)
}

// waitDeadlines returns the ends of these waits: those in this file, a leader's delayed shutdown, a standby leader's
// retries, a demotion that outlasts the lease, and an operator's start. Two more give other members the time to lead: in a cluster
// that the store has lost, and before a backup is restored.
func (s *State) waitDeadlines() []SetTimer {
	d := []SetTimer{{"remote", s.Relay.JudgeAt}, {"relay", s.Relay.RetryAt}}
	if s.Phase == Leading && s.Shutdown != "" {
		d = append(d, SetTimer{"stay", s.stayEnd()}, SetTimer{"grace", s.graceAt(graceServing)})
	}
	if s.pg().Replaying {
		d = append(d, SetTimer{"replay", s.replayTimeout()})
	}
	if s.Store.ReplacedAt != 0 {
		d = append(d, SetTimer{"replaced", s.replacedUntil()})
	}
	if s.Phase == Rejoining && len(s.Requests) > 0 {
		d = append(d, SetTimer{"asked", s.Requests[0].At.Add(rejoinedWithin)})
	}
	if s.Phase == Joining && s.Memory.Free != 0 {
		d = append(d, SetTimer{"claim", s.Memory.Free.Add(s.situation().ComebackWait())})
	}
	if s.holdsLock() && s.stepsDown() {
		d = append(d, SetTimer{"lease_over", s.leaseDeadline()})
	}
	if s.Memory.Free != 0 && s.Settings.Restores && dataDirEmpty(s) {
		d = append(d, SetTimer{"restore", s.Memory.Free.Add(s.Settings.TTL)})
	}
	for _, r := range s.Requests {
		if r.Kind == "start" {
			d = append(d, SetTimer{"start", s.startAnswerAt(r)})
		}
	}
	return d
}

// expireTimer records that the agent's timer is no longer set: its time has passed, or this is an event that a timer brings.
func (e *effects) expireTimer() {
	switch e.entry.Event.(type) {
	case events.Tick, events.TimerFired, events.Reconsider, events.PrimaryStartTimeout, events.LeaseLost:
		e.Timer = SetTimer{}
	}
	if e.Timer.At <= e.Now {
		e.Timer = SetTimer{}
	}
}

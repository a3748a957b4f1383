package fsm

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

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

// tick runs once per loop_wait. It has PostgreSQL observed. It also reads the store until a read has been
// answered, since no lease is requested before that.
func (e *effects) tick() {
	e.NextTick = e.Now.Add(e.Settings.LoopWait)
	e.order(ObservePostgres{})
	if e.Store.Read == 0 || e.Settings.Pause && e.Pause.Revision == 0 {
		e.readStore()
	}
	e.guardReplacement()
	e.Publish.tick()
}

// readStore reads the store, unless a read is under way or has just failed.
func (e *effects) readStore() { e.once(RefreshView{}) }

// lockOnFormerLease reports whether the leader key is attached to a previous run's lease. That lease is adopted before a new one
// is requested (S10).
func (s *State) lockOnFormerLease() bool {
	needsLease := s.Store.Known && s.Lease.ID == ""
	return needsLease && s.lockAwaitsRenewal() && s.lockLeaseIsOwn()
}

// lockLeaseIsOwn reports whether it was this host that got the leader key's lease, and not another host with the same name,
// such as a clone. The evidence is an armed keeper or the journal. After a switch from Patroni, it is the primary that
// Patroni has left running.
func (s *State) lockLeaseIsOwn() bool {
	l := s.leader()
	if s.Keeper.Armed || slices.Contains(s.Lease.Former, l.Lease) || l.Lease == s.Lease.ID {
		return true
	}
	m, ok := s.view().Member(s.Self)
	runsAsLeader := s.primaryUp() || s.inStandbyCluster() && s.standbyUp()
	leftByPatroni := ok && m.Regent == ""
	return runsAsLeader && (s.Settings.Pause || leftByPatroni)
}

// keepLease gets a lease, adopts that of a former run, and renews it in time.
func (e *effects) keepLease() {
	switch {
	case (e.Shutdown != "" || e.Phase == Stopping) && !e.holdsLock():
		// The lease is about to be revoked.
	case e.Unkillable():
		// Let the lease end, so that another member may lead.
	case e.lockOnFormerLease():
		if !e.InFlight(RenewLease{}) && e.Now >= e.renewAt() {
			e.renew(e.leader().Lease, e.Settings.TTL)
		}
	case e.Lease.ID == "" && e.lockAwaitsRenewal() && !e.Postgres.Known:
		// Whether the leader key's lease is this host's shows once PostgreSQL has been observed.
	case e.Lease.ID == "" && e.Store.Read == 0:
		// The first view may be empty, or this node's own stale copy. Once this run has a lease of its own, it would no
		// longer adopt the leader key's.
	case e.Lease.ID == "":
		if e.Store.Known && e.Now >= e.Lease.GrantAfter {
			e.once(GrantLease{TTL: e.Settings.TTL})
		}
	case e.renewDue() && !e.InFlight(RenewLease{}):
		e.renew(e.Lease.ID, e.Lease.Trusted())
	}
}

// renewDue reports whether the lease should be renewed now. Besides the schedule, that is so when the leader key has
// come to name this member and needs confirming (S15). It is also so when this leader's key has vanished, perhaps with
// the lease.
func (s *State) renewDue() bool {
	l := s.leader()
	unconfirmed := s.lockAwaitsRenewal() && l.Lease == s.Lease.ID
	vanished := s.holdsLock() && s.lockFree()
	changed := unconfirmed || vanished
	// Renew only once for each change of the key. A view and a renewal may contradict each other for a while, and the
	// regular schedule is enough then.
	untried := s.Store.View.Revision >= s.Store.Floor && s.Lease.Tried < s.Store.LeaderSince
	return changed && untried || s.Now >= s.renewAt()
}

func (e *effects) renew(id events.LeaseID, ttl time.Duration) {
	e.Lease.Tried = e.Now
	e.order(RenewLease{Lease: id, Timeout: events.Belief(ttl) / 8})
}

// keepMember publishes the member key when it has changed. Changed positions alone are published once per loop_wait.
func (e *effects) keepMember() {
	switch {
	case e.Lease.ID == "" || e.Phase == Init:
		return
	case e.InFlight(PublishMember{}) || e.Now < e.Publish.Again:
		return
	case e.lockAwaitsRenewal() && !e.lockLeaseIsOwn(): // another host may have the same name
		return
	}
	m := e.Member()
	last := e.Publish.Member
	compare := m
	if e.Publish.Position {
		// Ignore the positions until the next loop_wait.
		compare.XLogLocation, compare.ReceiveLSN, compare.ReplayLSN = last.XLogLocation, last.ReceiveLSN, last.ReplayLSN
		if !m.Archive.News(last.Archive) {
			compare.Archive, compare.Archive.On = last.Archive, m.Archive.On
		}
	}
	if e.Publish.Lease == e.Lease.ID && sameMember(compare, last) {
		return
	}
	e.Publish.wroteMember(m, e.Lease.ID)
	e.order(PublishMember{Member: m})
}

func sameMember(a, b events.Member) bool {
	if reflect.DeepEqual(a, b) {
		return true
	}
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && bytes.Equal(x, y)
}

// keepLeaderKeys maintains the keys that the primary writes, and requests a checkpoint that a rewind waits for.
func (e *effects) keepLeaderKeys() {
	v, p := e.view(), e.pg()
	if e.knowsMoreThanStore() {
		return // keepMemory comes first
	}
	if !v.Initialize.SystemID.Valid() && p.Data.SystemID.Valid() {
		e.once(WriteInitialize{SystemID: p.Data.SystemID, Version: v.Initialize.Version})
	}
	if remembered := e.Recall(v); remembered != nil {
		e.once(WriteConfig{JSON: string(remembered), Version: v.Config.Version})
	} else if v.Config.Version == 0 && e.Settings.BootstrapConfig != "" {
		e.once(WriteConfig{JSON: e.Settings.BootstrapConfig})
	}
	e.keepStatus()
	if p.Timeline > 1 && v.History.Timeline() != p.Timeline {
		e.once(WriteHistory{Timeline: p.Timeline, Version: v.History.Version})
	}
	if e.firstCheckpointDue() {
		e.once(Checkpoint{})
	}
	// The request that made this member the leader has been answered. Keep clearing it until it is gone.
	if f := v.Failover; f.Pending() && f.Version == e.Store.Answered {
		e.once(ClearFailover{Version: f.Version})
	}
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
		d = append(d, SetTimer{"lingering", s.Postgres.Lingers.Add(lingerLimit)})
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

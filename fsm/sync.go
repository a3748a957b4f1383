package fsm

import (
	"fmt"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// Package quorum computes the next step of synchronous mode. This file carries the step out, and records its outcome.

// SyncWork is what this run of the agent knows about synchronous mode, beyond what it observes.
type SyncWork struct {
	// Wrote is the key as this member wrote it last, at revision At; Writing is what it
	// is about to write.
	Wrote   events.Sync     `json:"wrote"`
	At      events.Revision `json:"at,omitempty"`
	Writing events.Sync     `json:"writing"`
	// TriedAt is when the last write was sent.
	TriedAt events.Instant `json:"tried_at,omitempty"`
	// Settled is set if the last write is known to have succeeded. No earlier write can take effect then, since each is
	// guarded by the version that it replaces.
	Settled bool `json:"settled,omitempty"`
	// Lost says why the last write failed, or that its outcome is unknown.
	Lost string `json:"lost,omitempty"`
	// Before are the other members that the sync key named before this member claimed it for a promotion. Until that promotion, at
	// most BeforeQuorum of them lack a commit. So the key can be restored if the promotion fails.
	Before       []events.NodeName `json:"before,omitempty"`
	BeforeQuorum int               `json:"before_quorum,omitempty"`
	BeforeData   []events.SyncData `json:"before_data,omitempty"`
	// First is synchronous_standby_names for the first commits after that promotion. Unverified is set if PostgreSQL may not apply
	// it in time. The sync key must then name no standby.
	First      events.SyncNames `json:"first,omitzero"`
	Unverified bool             `json:"unverified,omitempty"`
	// Reconnecting is since when the primary has waited for its standbys to connect again after its start, crash or promotion. It is
	// 0 once they are back. Checkpointer is the process id of the primary's checkpointer, which changes with a crash recovery.
	Reconnecting events.Instant `json:"reconnecting,omitempty"`
	Checkpointer int            `json:"checkpointer,omitempty"`
	// Reported is when a synchronous standby last published a change of its stream. It is 0 once the primary has been observed
	// since.
	Reported events.Instant `json:"reported,omitempty"`
	// Asked is the last synchronous_standby_names that was set, on the server with that PID. Every commit beyond the
	// position Since waits for those standbys. Since is 0 if that isn't known.
	Asked events.SyncNames `json:"asked"`
	PID   int              `json:"pid,omitempty"`
	Since events.LSN       `json:"since,omitempty"`
	// Again holds back the next attempt after one that failed; Why is its reason.
	Again events.Instant `json:"again,omitempty"`
	Why   string         `json:"why,omitempty"`
	// Suspect is since when another program seems to stream under a member's name, or 0.
	Suspect events.Instant `json:"suspect,omitempty"`
	// Said is Patroni's log line for the last change of the sync key or of synchronous_standby_names.
	Said string `json:"said,omitempty"`
	// LeaveUntil is until when this standby waits to be removed from the sync key, or 0 if it has not asked for that.
	LeaveUntil events.Instant `json:"leave_until,omitempty"`
}

// expect records what a write of the sync key that was not sent by writeSync contains.
func (w *SyncWork) expect(k events.Sync) { w.Writing = k }

// keepBefore remembers what the key said before it is claimed for a promotion.
func (w *SyncWork) keepBefore(standbys []events.NodeName, quorum int, data []events.SyncData) {
	w.Before, w.BeforeQuorum, w.BeforeData = standbys, quorum, data
}

// endClaim is called once the promotion has happened, or is given up.
func (w *SyncWork) endClaim() { w.Before, w.First, w.Unverified = nil, events.SyncNames{}, false }

func (w *SyncWork) waitFirstFor(names events.SyncNames) { w.First = names }

func (w *SyncWork) failVerification() { w.Unverified = true }

func (w *SyncWork) awaitStandbys(since events.Instant, checkpointer int) {
	w.Reconnecting, w.Checkpointer = since, checkpointer
}

// forgetFailure is for a change of the setting that a crash has cut short.
func (w *SyncWork) forgetFailure() { w.Why, w.Again = "", 0 }

func (w *SyncWork) noteReport(at events.Instant) { w.Reported = at }

func (w *SyncWork) say(status string) { w.Said = status }

func (w *SyncWork) suspectSince(at events.Instant) { w.Suspect = at }

// leaveBy asks the leader to remove this standby from the key before that time. 0 withdraws the request.
func (w *SyncWork) leaveBy(at events.Instant) { w.LeaveUntil = at }

// syncKey returns the latest known sync key. This member's own write counts until a view has caught up with it.
func (s *State) syncKey() events.Sync {
	if s.Sync.At > s.Store.View.Revision {
		return s.Sync.Wrote
	}
	return s.Store.View.Sync
}

// syncKeyBinds reports whether only the members in the sync key may lead.
func (s *State) syncKeyBinds() bool { return s.Settings.Sync && s.view().Sync.Leader != "" }

func (s *State) inSyncKey(n events.NodeName) bool { return quorum.Names(s.view().Sync, n) }

// syncKeyOfOtherLeader reports whether another member wrote the sync key, which means that it has led since this one did.
func (s *State) syncKeyOfOtherLeader() (bool, string) {
	if k := s.view().Sync; s.syncKeyBinds() && !quorum.Same(k.Leader, s.Self) {
		return true, fmt.Sprintf("synchronous mode is on, and %s was the last leader", k.Leader)
	}
	return false, ""
}

// syncKeySettled reports whether no pending write of this member can still add a standby to the sync key. An absent key is
// safe, because the write that creates it names no standby.
func (s *State) syncKeySettled() bool {
	k := s.syncKey()
	return k.Version == 0 || s.Sync.Settled && s.Sync.Wrote.Version == k.Version
}

func (e *effects) writeSync(w WriteSync) {
	if e.InFlight(WriteTerm{}) {
		return
	}
	w.Version, w.Lease = e.syncKey().Version, e.Lease.ID
	if !w.Delete && w.Data == nil {
		w.Data = e.syncData(events.Sync{Standbys: w.Standbys})
	}
	if len(w.Standbys) > 0 && w.History.Timeline == 0 {
		w.History = e.syncHistory()
	}
	if !e.storeOutdated() {
		w.Term = WriteTerm{Term: e.view().Term.Number + 1, Version: e.view().Term.Version}
	}
	if !e.once(w) {
		return // not now
	}
	e.Sync.Settled, e.Sync.TriedAt = false, e.Now
	e.Sync.Writing = events.Sync{}
	if !w.Delete {
		e.Sync.Writing = w.Key(e.Self)
	}
}

// syncRefused is Patroni's line for a sync key that is not as it was read.
const syncRefused = "Synchronous replication key updated by someone else."

// outcomeWriteSync applies the outcome of a write of the sync key. After any failure the store is read.
func (e *effects) outcomeWriteSync(ev events.ActionFinished) {
	if ev.Class == events.Done {
		e.Sync.Wrote, e.Sync.At = e.Sync.Writing, ev.Result.Revision
		if e.Sync.Wrote.Leader != "" {
			e.Sync.Wrote.Version = ev.Result.Revision
		}
		e.Sync.Settled, e.Sync.Lost = true, ""
		e.rememberOwnSync()
		return
	}
	e.Sync.At = 0 // only the store knows now
	switch ev.Class {
	case events.Refused:
		e.Sync.Lost = syncRefused
		e.retryStoreNow()
	case events.Unavailable:
		e.Sync.Lost = "the sync key could not be written: " + ev.Why
	default:
		e.Sync.Lost = "whether the sync key was written is not known: " + ev.Why
	}
	e.readStore()
}

func (e *effects) outcomeSyncNames(ev events.ActionFinished) {
	e.Sync.Since, e.Sync.Why, e.Sync.Again = 0, ev.Why, e.Now.Add(e.Settings.LoopWait/4)
	if ev.Class == events.Done && e.pg().PID == e.Sync.PID {
		e.Sync.Since, e.Sync.Why, e.Sync.Again = ev.Result.Position, "", 0
	}
}

func (e *effects) setSyncNames(n events.SyncNames) {
	e.Sync.Asked, e.Sync.PID, e.Sync.Since = n, e.pg().PID, 0
	e.operate(SetSyncNames{Sync: n})
}

func (s *State) besidePatroni() bool {
	return s.someMember(func(m events.Member) bool { return m.Regent == "" })
}

// quorum is what the next step of synchronous mode depends on.
func (s *State) quorum() *quorum.Situation {
	q := &quorum.Situation{
		Self: s.Self, Members: s.view().Members, Standbys: s.pg().Standbys, Position: s.pg().Position, Applied: s.pg().RemoteApply,
		Key: s.syncKey(), Settled: s.syncKeySettled(), InForce: s.pg().SyncNames, Asked: s.Sync.Asked,
		Strict: s.Settings.SyncStrict, MaxLag: s.Settings.MaximumLagOnSync, Count: s.Settings.SyncCount, Timeline: s.pg().Timeline,
		// A Patroni's vote is not binding (S31). So in a cluster with one, each commit waits for all named standbys.
		Any:    s.Settings.SyncQuorum && !s.besidePatroni(),
		Silent: s.takeover().LostStandbys(), Site: s.Settings.Site, CrossSite: s.Settings.CrossSite, Stale: s.Postgres.At < s.Store.At,
		Failed: s.Sync.Why != "", Returning: s.reconnecting(), Requested: s.requestedStandby(),
		Stopping: s.Shutdown != "", AllMayStop: s.Now.Sub(s.ShutdownAt) < stopsTogetherWithin,
	}
	if s.Sync.PID == s.pg().PID {
		q.Since = s.Sync.Since
	}
	if s.Now < s.Sync.Again {
		q.Paused = "pausing after a failed attempt: " + s.Sync.Why
	}
	return q
}

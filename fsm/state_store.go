package fsm

import (
	"cmp"
	"slices"

	"github.com/pgregent/regent/events"
)

// This file keeps the last view of the store, and whether the store answers.

// StoreState is the store as last seen.
type StoreState struct {
	Known bool               `json:"known"`
	View  events.ClusterView `json:"view"`
	At    events.Instant     `json:"at"` // when the view was taken in
	// Read is when the last linearizable read that has been answered was sent.
	Read events.Instant `json:"read,omitempty"`
	// Floor is the revision of this member's own last write to the leader key. Older views are stale.
	Floor   events.Revision `json:"floor,omitempty"`
	FloorAt events.Instant  `json:"floor_at,omitempty"`
	// Given is the version of the leader key that this member last tried to release or hand over. That request may still arrive, so
	// the member must not lead under that version (S33). A key that a previous run of the agent has left counts too.
	Given events.Revision `json:"given,omitempty"`
	// LeaderSince is when the leader key was first seen as it is.
	LeaderSince events.Instant `json:"leader_since,omitempty"`
	// HeardAt is when the leader's position in the store was last seen to grow.
	HeardAt events.Instant `json:"heard_at,omitempty"`
	// Final is the last leader's final LSN. Taking the leader lock removes it from the store, so this member keeps a copy until the
	// lock or the sync key changes.
	Final *events.FinalPosition `json:"final,omitempty"`
	// Handed is the end of the previous leader's WAL, if that leader has handed the lock to this member. It is 0 again once this
	// member may have written WAL itself.
	Handed events.LSN `json:"handed,omitempty"`
	// Ousted is the last published key of a leader whose keys vanished too early for an expiry. Its lease was ended by
	// someone else, and its primary may still be running.
	Ousted *events.Member `json:"ousted,omitempty"`
	// AskedAt is when the current version of the failover key was first seen.
	AskedAt events.Instant `json:"asked_at,omitempty"`
	// Answered is the version of the failover key that has been dealt with.
	Answered events.Revision `json:"answered,omitempty"`
	// Refusal is the last request that this member has refused as the leader.
	Refusal Refusal `json:"refusal,omitzero"`
	// ResumedAt is when maintenance mode was seen to be over.
	ResumedAt events.Instant `json:"resumed_at,omitempty"`
	// TendedAt and Tended keep this member from repeating a write of a shared key before a view shows the result. TendedAt is when
	// such a write last ended, and Tended is the revision of the last one that succeeded.
	TendedAt events.Instant  `json:"tended_at,omitempty"`
	Tended   events.Revision `json:"tended,omitempty"`
	// RetryAt holds back the next read after one that failed.
	RetryAt events.Instant `json:"retry_at,omitempty"`
	// DownSince is when the store stopped answering; 0: it answers.
	DownSince events.Instant `json:"down_since,omitempty"`
	Why       string         `json:"why,omitempty"`
	// ReplacedAt is since when only a different store, or a backup of this one, has answered. It is 0 while the original
	// does.
	ReplacedAt events.Instant `json:"replaced_at,omitempty"`
	// AheadSince is since when this member has remembered a later term than the store has, without having written it back.
	AheadSince events.Instant `json:"ahead_since,omitempty"`
	// Published is when the leader last wrote its WAL position during that time, which shows that it is alive.
	Published events.Instant `json:"published,omitempty"`
}

func absorbCluster(e *effects, ev events.ClusterObserved) {
	known := e.view().History.Lines
	if ev.KnownHistory > 0 {
		ev.View.History.Lines = slices.Concat(known[:min(ev.KnownHistory, len(known))], ev.View.History.Lines)
	}
	v := ev.View
	if ev.Read != 0 {
		e.heedRemoval(v)
	}
	e.confirmPause(v, ev.Read)
	if older := e.Store.Known && v.Revision < e.Store.View.Revision; older || v.Revision < e.Store.Floor {
		// A watch never goes back. A read that was sent before the newer view arrived was merely overtaken. A read that was
		// sent later can be older only if the store was restored from a backup.
		if ev.Read <= max(e.Store.At, e.Store.FloorAt) {
			e.noteRead(ev.Read)
			return
		}
		e.Store.Floor = 0
	}
	e.noteWrites(e.view(), v)
	v = e.recalled(v)
	old := e.leader()
	e.noteOrphan(e.view(), v)
	e.noteOusted(e.view(), v)
	e.keepFinal(v)
	e.noteHandedEnd(v)
	e.noteStreamReports(v)
	if !e.Store.Known && e.pauseStayedOff(v) {
		e.Pause.forgetOrphan()
	}
	if f := v.Failover; f.Pending() && f.Version != e.view().Failover.Version {
		e.Store.AskedAt = e.Now
	}
	e.Store.View, e.Store.At, e.Store.Known = v, e.Now, true
	e.noteRead(ev.Read)
	e.remember(v)
	if l := v.Leader; l.Name != old.Name || l.Version != old.Version || e.Store.LeaderSince == 0 {
		e.Store.LeaderSince = e.Now
	}
	e.reconcileLeadership()
	e.noteGone()
	e.publishLoss(e.Permanent.NoteDivergedWAL(e.slotSituation()))
}

// noteOusted detects a leader whose lease was ended early. A leader that died has written nothing for about a ttl when
// its keys expire. If it wrote just before, then an operator removed its keys, or the store wrongly expired its
// session. Its primary is still running, and a failover would lose the commits that it acknowledges.
func (s *State) noteOusted(before, now events.ClusterView) {
	m, published := before.Member(before.Leader.Name)
	_, there := now.Member(m.Name)
	otherLed := before.Leader.Locked() && published && m.Name != s.Self
	wroteJustBefore := s.Store.HeardAt != 0 && s.Now.Sub(s.Store.HeardAt) < s.Settings.TTL/2
	switch {
	case now.Leader.Locked():
		s.Store.Ousted = nil
		if now.Leader.Name != before.Leader.Name {
			s.Store.HeardAt = 0
		} else if now.LeaderPosition() > before.LeaderPosition() {
			s.Store.HeardAt = s.Now
		}
	case there:
		s.Store.Ousted = nil
	case otherLed && wroteJustBefore:
		s.Store.Ousted = &m
	}
}

// noteRead records that a linearizable read, sent at that time, was answered.
func (s *State) noteRead(sent events.Instant) {
	if sent != 0 {
		s.Store.Read = max(s.Store.Read, sent)
		s.Store.DownSince, s.Store.Why, s.Store.RetryAt, s.Store.ReplacedAt = 0, "", 0, 0
	}
}

// discardViewsBefore marks all views as stale that are older than this member's own write to the leader key.
func (s *State) discardViewsBefore(rev events.Revision) {
	if rev > s.Store.Floor {
		s.Store.Floor, s.Store.FloorAt = rev, s.Now
	}
}

// calledStore delays the next call to the store, if the outcome of this one requires that.
func (e *effects) calledStore(ev events.ActionFinished) {
	if kindTraits(ev.Action).store == maintainsKey {
		// If the watch has delivered the write already, there is no view to wait for.
		rev := ev.Result.Revision
		if shown := ev.Class == events.Done && rev > e.Store.Tended && rev <= e.view().Revision; !shown {
			e.Store.TendedAt = e.Now
		}
		e.Store.Tended = max(e.Store.Tended, rev)
	}
	// The member key has its own pause. Its write can fail alone, and must not delay that of the leader lock.
	if ev.Action == (PublishMember{}).Kind() {
		return
	}
	if kindTraits(ev.Action).store != noStore && (ev.Class == events.Unavailable || ev.Class == events.Unknown) {
		e.Store.RetryAt = e.Now.Add(e.Settings.LoopWait / 4)
	}
}

// recallForNewData judges the view again if the data's identity has changed. A view that arrived before the data was
// identified could not show that the store has lost this cluster.
func (s *State) recallForNewData(former events.SystemID) {
	if s.Store.Known && s.pg().Data.SystemID != former {
		s.recallView()
		s.remember(s.view())
	}
}

func (e *effects) noticeReplacement() {
	e.Store.ReplacedAt = cmp.Or(e.Store.ReplacedAt, e.Now)
	e.guardReplacement()
}

func (s *State) storeFailed(why string) {
	s.Store.DownSince, s.Store.Why = cmp.Or(s.Store.DownSince, s.Now), why
}

func (e *effects) storeReturned() {
	e.Store.DownSince, e.Store.Why = 0, ""
	e.readStore()
}

// retryStoreNow ends the pause after a failed call.
func (s *State) retryStoreNow() { s.Store.RetryAt = 0 }

// forgetReplacement ends the wait for the original store.
func (s *State) forgetReplacement() { s.Store.ReplacedAt = 0 }

// recallView corrects the last view again by what this member remembers.
func (s *State) recallView() { s.Store.View = s.recalled(s.view()) }

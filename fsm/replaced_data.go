package fsm

import (
	"cmp"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/fsm/succession"
)

// The sync key vouches for data, not for a name (S36). With each name the leader records the identity of that member's
// data directory, and a position that its WAL has reached. A restore, a new copy or a rewind changes the identity. A
// restored volume snapshot keeps the identity, but is behind the position if it is older than that. The position also shows
// pg_resetwal, or a disk that forgets what it flushed, if the WAL goes back.
//
// Such a member neither leads nor votes. With another identity, that lasts until a leader names it again, or its WAL ends at
// the final LSN of a clean shutdown. Behind the position, it lasts until its WAL has got there.

// longRecord is larger, in practice, than any WAL record that a crash leaves incomplete. A flushed position may lie
// inside a record, and a restarted server then reports the end of the previous record.
const longRecord = 16 << 20

// keepFinal keeps a copy of the last leader's final LSN when this member takes the lock. A restored backup may have won the race
// because it ends there. It needs that proof until the sync key names its data.
func (s *State) keepFinal(next events.ClusterView) {
	switch {
	case next.Leader.Name != s.Self || next.Sync.Version != s.view().Sync.Version || s.storeOutdated():
		s.Store.Final = nil
	case s.Phase == Racing && s.lockFree():
		s.Store.Final = s.view().Status.Final
	}
}

// mustNotServe reports whether this leader's server must not be made writable, as when its data was replaced.
func (s *State) mustNotServe() (bool, string) {
	verdict, why := s.mayLead(s.wayToServe())
	return verdict == succession.Refuse, why
}

// replacedRule releases the leader key if the data was replaced, before that data is started as a primary or promoted.
func replacedRule() rule {
	return rule{
		id: "data-replaced", trigger: DataLost, only: func(s *State) bool { return s.holdsLock() && s.syncKeyBinds() && !dataDirEmpty(s) },
		when: func(s *State) (bool, string) {
			if s.Revive.Short && !s.Settings.Pause {
				return true, s.Revive.Why
			}
			replaced, why := s.mustNotServe()
			// A standby that only seems to be behind its record must not lose the lock over it.
			mayCatchUp := s.observationOutdated() || s.positionPredatesRecord() || s.replaysToRecord()
			return reasonFor(replaced && !mayCatchUp, why, "the data directory is not known to be replaced")
		},
		do: demotes("kill", "the data directory was replaced"),
	}
}

// replaysToRecord reports whether the standby is still replaying its own WAL, and so may yet reach the recorded
// position.
func (s *State) replaysToRecord() bool {
	idle := s.Now.Sub(max(s.Postgres.ReplayedAt, s.Postgres.UpAt))
	return s.pg().Replaying && s.pg().Data.ID == s.situation().Recorded(s.Self).ID && idle < s.hungTimeout()
}

// positionPredatesRecord reports whether the standby seems to be behind its record, which may only be newer than the
// last observation.
func (s *State) positionPredatesRecord() bool {
	replaced, _ := s.situation().Replaced()
	return replaced && s.Phase == Following && s.Postgres.At < s.Store.At
}

// keepPositionFresh observes such a standby again if it may have to lead. The next regular observation is up to a
// loop_wait away.
func (e *effects) keepPositionFresh() {
	if (e.Misses() != "" || !e.otherLeads()) && e.positionPredatesRecord() {
		e.order(ObservePostgres{})
	}
}

// unconfirmedDataRule delays the promotion until it is known whether the standby reaches that position.
func unconfirmedDataRule() rule {
	return rule{
		id: "data-unconfirmed", only: func(s *State) bool { return s.holdsLock() && s.syncKeyBinds() },
		when: func(s *State) (bool, string) {
			replaced, why := s.mustNotServe()
			return reasonFor(replaced, why+" so far", "the data directory is the one that the sync key records for this member")
		},
	}
}

// syncData returns the identities and positions for the members in k. A standby that stays in the key keeps the
// identity under which it was named. The primary adds what it observes.
func (s *State) syncData(k events.Sync) (out []events.SyncData) {
	for _, n := range append([]events.NodeName{s.Self}, k.Standbys...) {
		d := s.situation().Recorded(n)
		m := s.memberKey(n)
		switch {
		case n == s.Self:
			d = s.ownData()
		case s.primaryUp() && (d.ID == "" || d.ID == m.DataID):
			d.ID, d.LSN = m.DataID, max(d.LSN, s.reachedBy(n), s.quorum().ConfirmedAs(m))
		case s.primaryUp() && !s.hasMemberKey(n): // it must have all commits that were confirmed under its name
			d.LSN = max(d.LSN, s.reachedBy(n))
		}
		d.Member = n
		if d.ID != "" {
			out = append(out, d)
		}
	}
	slices.SortFunc(out, func(a, b events.SyncData) int { return cmp.Compare(a.Member, b.Member) })
	return out
}

// ownData is this member's record. After an operator's failover to older data the former position is dropped.
func (s *State) ownData() events.SyncData {
	p, d := s.pg(), s.situation().Recorded(s.Self)
	if p.Data.ID == "" || !p.Ready {
		return events.SyncData{ID: cmp.Or(p.Data.ID, d.ID)}
	}
	at := max(p.Replayed, completeBefore(s.position()))
	if !p.InRecovery {
		at = max(at, p.Data.CheckpointLSN)
	}
	for _, st := range p.Standbys {
		if m := s.memberKey(st.Name); m.Timeline == p.Timeline {
			at = max(at, s.reachedBy(st.Name))
		}
	}
	if d.ID == p.Data.ID && d.LSN <= s.position() {
		at = max(at, d.LSN)
	}
	return events.SyncData{ID: p.Data.ID, LSN: min(at, s.position())}
}

// reachedBy is a position that the standby reports again after any crash; 0: it doesn't stream from this server.
func (s *State) reachedBy(n events.NodeName) events.LSN {
	streams := quorum.Streams(s.pg().Standbys, n)
	if len(streams) != 1 || streams[0].State != "streaming" || streams[0].Replayed == 0 {
		return 0
	}
	return max(streams[0].Replayed, completeBefore(streams[0].Flushed))
}

func completeBefore(flushed events.LSN) events.LSN { return max(flushed, longRecord) - longRecord }

// syncKeyLacksDataID reports whether the sync key lacks an identity, or has an outdated one for the primary. That happens if an
// older agent wrote the key, or an operator replaced the data.
func (s *State) syncKeyLacksDataID() bool {
	k := s.syncKey()
	return slices.ContainsFunc(s.syncData(k), func(d events.SyncData) bool { return quorum.DataOf(k.Data, d.Member).ID != d.ID })
}

// currentSyncData is what the primary publishes in the status key.
func (s *State) currentSyncData() []events.SyncData {
	if k := s.syncKey(); s.Settings.Sync && quorum.Same(k.Leader, s.Self) {
		return s.syncData(k)
	}
	return nil
}

// dataToServe is the data that a primary may be started with; empty: any.
func (s *State) dataToServe() events.SyncData {
	operatorDecides := s.Settings.Pause || s.situation().Chosen()
	if !s.Settings.Sync || operatorDecides || s.Phase == Bootstrapping {
		return events.SyncData{}
	}
	return s.situation().Recorded(s.Self)
}

package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// nextSyncStep returns the next change to the sync key or to synchronous_standby_names. It is called after every
// observation, and one change is in flight at a time.
func (s *State) nextSyncStep() quorum.Step {
	k, q := s.syncKey(), s.quorum()
	switch {
	case !s.Settings.Sync && k.Leader == "" && !s.pg().SyncHeld:
		return quorum.Step{Why: "synchronous mode is off"}
	case !s.primaryUp() || s.observationOutdated():
		return quorum.Step{Why: "the primary has not been observed since the last operation"}
	case s.InFlight(WriteSync{}):
		return quorum.Step{Why: "the sync key is being written"}
	case s.Move.MayHaveSwitched():
		// The target's copy of the sync key may be authoritative by now, so commits must keep waiting for the standbys that
		// it names.
		return quorum.Step{Why: "the synchronous standbys don't change while the cluster switches to another DCS"}
	case s.storeDown():
		return quorum.Step{Why: "the DCS doesn't answer"}
	case s.Settings.Sync && s.awaitsArrival():
		return quorum.Step{Why: "the synchronous standbys stream, and their agents are about to arrive in this DCS"}
	case s.Settings.Sync:
		step := q.Next()
		again := quorum.Step{Write: true, Standbys: k.Standbys, Quorum: k.Quorum}
		switch {
		case s.Sync.Reported != 0 && stepWeakensKey(step, k):
			return quorum.Step{Why: "a standby's stream has changed, perhaps because the primary has crashed: observing that first"}
		case step.Write || step.Set != nil:
			return step
		case s.syncKeyLacksDataID():
			again.Why = "recording in the sync key which data directories its members have"
		case len(k.Standbys) > 0 && k.History != s.syncHistory():
			again.Why = "recording the primary's timeline in the sync key"
		case s.syncKeyOutdated():
			again.Why = "the DCS was emptied or restored: writing the sync key back"
		case s.takeover().EndsVotes(s.Sync.TriedAt):
			again.Why = "strict mode: a standby may have voted for a successor, and streams again only when the sync key has a new version"
		case q.Returning != nil && s.Now.Sub(max(s.Sync.TriedAt, s.Sync.Reconnecting)) >= endVotesEvery:
			again.Why = "a standby that is awaited may have voted for a successor, and streams again only when the sync key has a new version"
		default:
			return step
		}
		return again
	case s.deposedLeaseMayLive():
		return quorum.Step{Why: "the deposed leader may still have its lease"}
	case k.Leader != "":
		return quorum.Step{Write: true, Remove: true,
			Why:    "synchronous mode was turned off: deleting the sync key first, then resetting synchronous_standby_names",
			Status: "Disabled synchronous replication"}
	case q.Paused != "":
		return quorum.Step{Why: q.Paused}
	default:
		return quorum.Step{Set: &events.SyncNames{Own: true}, Why: "synchronous mode is off: the configured synchronous_standby_names applies"}
	}
}

// awaitsArrival reports whether, after a DCS migration, the synchronous standbys stream but their agents have not
// reached the new store yet. The leader gets there first. Their missing member keys are no reason to stop waiting for
// them.
func (s *State) awaitsArrival() bool {
	named := s.syncKey().Standbys
	absent := func(n events.NodeName) bool { return !s.hasMemberKey(n) }
	gone := func(n events.NodeName) bool {
		return len(quorum.Streams(s.pg().Standbys, n)) == 0 || quorum.Has(s.takeover().LostStandbys(), n)
	}
	justMigrated := s.Arrived != "" && s.phaseAge() < s.Settings.TTL
	return justMigrated && slices.ContainsFunc(named, absent) && !slices.ContainsFunc(named, gone)
}

// fastPoll is the interval at which a leader polls its standbys. Commits may wait that long for a standby that was
// killed.
const fastPoll = 250 * time.Millisecond

// pollsStandbys reports whether the leader has to poll its standbys at that interval. Nothing tells it of a standby that falls
// behind or stalls.
func (s *State) pollsStandbys() bool { return s.Settings.Sync && s.Phase == Leading && s.primaryUp() }

// syncRules change the sync key and synchronous_standby_names. Their order makes sure that every member that may lead
// has all acknowledged commits.
func syncRules() []rule {
	said := func(s *State) string {
		if s.Sync.Said != "" {
			return s.Sync.Said
		}
		return leaderStatus(s)
	}
	return []rule{
		{
			id: "sync-key", when: func(s *State) (bool, string) {
				step := s.nextSyncStep()
				return step.Write, step.Why
			},
			do: func(e *effects) {
				step := e.nextSyncStep()
				e.Sync.say(step.Status)
				e.writeSync(WriteSync{Standbys: step.Standbys, Quorum: step.Quorum, Delete: step.Remove})
			},
			status: said,
		},
		{
			id: "sync-names", when: func(s *State) (bool, string) {
				step := s.nextSyncStep()
				return step.Set != nil, step.Why
			},
			do: func(e *effects) {
				step := e.nextSyncStep()
				e.Sync.say(step.Status)
				e.setSyncNames(*step.Set)
			},
			status: said,
		},
	}
}

// leavingSyncRule makes a synchronous standby ask to be removed from synchronous_standby_names before it is stopped, so
// that commits don't block. An agent that is shutting down waits a moment first: the leader may be about to get the same signal, and
// then keeps its standby (S73).
func leavingSyncRule() rule {
	return rule{
		id: "leaving-sync", when: (*State).leavesSync,
		do: func(e *effects) {
			if e.Sync.LeaveUntil == 0 && e.Now >= e.mayAskToLeaveAt() {
				e.Sync.leaveBy(e.Now.Add(2 * e.Settings.LoopWait))
			}
		},
		status: says("Waiting for primary to release us from synchronous standby"),
	}
}

func (s *State) mayAskToLeaveAt() events.Instant { return s.ShutdownAt.Add(stopsTogetherWithin) }

// stopAsked reports whether PostgreSQL is about to be stopped, at an operator's request or because it needs a restart.
func (s *State) stopAsked() bool {
	restart, _ := s.restartAsked()
	outgrown, _ := s.standbyNeedsRestart()
	shutsDown := s.Shutdown != "" && !s.pauseConfirmed() // in maintenance mode the agent leaves PostgreSQL running
	return shutsDown || restart || outgrown || s.Rejoin.Reinit
}

func (s *State) leavesSync() (bool, string) {
	switch k := s.view().Sync; {
	case !s.stopAsked():
		return false, "PostgreSQL is not about to be stopped"
	case !s.Settings.Sync || !quorum.Has(k.Standbys, s.Self):
		return false, "commits don't wait for this member"
	case !s.otherLeads() || s.storeDown():
		return false, "no leader can remove this member from synchronous_standby_names"
	case !s.standbyUp():
		return false, "PostgreSQL is not up as a standby"
	case s.staysInSyncKey():
		return false, "strict mode: this member stays in the sync key unless another standby replaces it, so that it may take over"
	case s.Sync.LeaveUntil != 0 && s.Now >= s.Sync.LeaveUntil:
		return false, fmt.Sprintf("%s did not remove this member from synchronous_standby_names in time", s.leader().Name)
	default:
		return true, fmt.Sprintf(
			"commits wait for this member; asking %s to remove it from synchronous_standby_names before PostgreSQL is stopped", s.leader().Name)
	}
}

// staysInSyncKey reports whether this standby stops without asking to be removed. In strict mode the leader replaces it as
// soon as its key says that it stops. If no standby can replace it, commits block anyway, and it keeps every
// acknowledged one. That isn't so for data that is about to be deleted. A Patroni leader would notice the stop only in
// its next loop.
func (s *State) staysInSyncKey() bool {
	leader := s.leaderMember()
	return s.Settings.SyncStrict && !s.Rejoin.Reinit && leader.Regent != ""
}

// keepSyncLeave withdraws the request to be removed, once the stop is over.
func (e *effects) keepSyncLeave() {
	if e.Sync.LeaveUntil != 0 && e.Phase == Following && !e.stopAsked() {
		e.Sync.leaveBy(0)
	}
}

// syncTags returns the tags to publish. They include nosync while this standby asks to be removed.
func (s *State) syncTags() events.Tags {
	tags := s.Settings.Tags
	if s.Sync.LeaveUntil == 0 {
		return tags
	}
	tags.NoSync = true
	return withTag(withTag(tags, "nosync", true), "sync_priority", 0)
}

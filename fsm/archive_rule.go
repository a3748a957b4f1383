package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// Left to itself, a standby runs restore_command five times or more between the end of its stream and its promotion, and waits for
// each call without a limit. So one rule holds in every change of the primary (S68): what the archive delivers is replayed, what it
// has not delivered is not asked for again, and a call is awaited for long only if it may bring commits that the member lacks.

const (
	// briefWait is how long a call may deliver nothing if the member can do without the archive.
	briefWait = 5 * time.Second
	// briefFor is how long that holds for a member that neither leads nor gets a stream. It may need a slow archive after all.
	briefFor = 30 * time.Second
	// spareWait is how long a call may hang before a standby is restarted although commits go on without it. Readers pay for that.
	spareWait = 20 * time.Second
	// longWait is the least that a promotion waits for a call that may bring commits.
	longWait = time.Minute
	// replayRate is how many bytes of WAL a restarted standby is assumed to replay in a second.
	replayRate = 50 << 20
)

// ArchiveRule returns how this member's standby is to use the archive now. The agent applies it after each step, and before
// each operation on PostgreSQL.
func (s *State) ArchiveRule() events.ArchiveRule {
	w := s.Bypass
	if w.Since == 0 {
		return events.ArchiveRule{}
	}
	r, early := events.ArchiveRule{On: true, SkipWAL: w.Until != 0}, s.Now.Sub(w.Since) < briefFor
	switch {
	case s.isSuccessor():
		r.Once, r.Optional, r.Patience = true, w.Complete, max(s.hungTimeout(), longWait)
	case s.seeksLeader():
		r.Optional = early && s.Settings.Sync && s.inSyncKey(s.Self)
	default:
		r.Optional = early && s.wantsStream() && !w.Needed
		r.SkipHistory = s.Now < w.StreamBy && !w.Needed
		r.SkipWAL = r.SkipWAL || r.SkipHistory
		if s.beforeFork() {
			r.Forks = s.switchesFrom(s.ownTimeline())
		}
	}
	if r.Optional {
		r.Patience = briefWait
	}
	return r
}

// isSuccessor reports whether this standby has the leader lock, and so is to be promoted.
func (s *State) isSuccessor() bool { return s.holdsLock() || s.leader().Name == s.Self }

func (s *State) seeksLeader() bool { return s.lockFree() || s.avoidsLeader() || s.Phase == Racing }

// wantsStream is false for a standby whose regular source is the archive.
func (s *State) wantsStream() bool { return !s.Settings.Tags.NoStream && s.pg().ApplyDelay == 0 }

// beforeFork reports whether the leader is on a later timeline than this member.
func (s *State) beforeFork() bool {
	leader := s.leaderMember()
	return leader.Timeline > s.ownTimeline()
}

// leaderPromotes reports whether the holder of the leader lock is still a standby.
func (s *State) leaderPromotes() bool {
	leader := s.leaderMember()
	return leader.Role == "replica"
}

// primaryMayBeChanging reports whether this member is a standby whose primary may be changing. That lasts until it streams on the
// leader's timeline.
func (s *State) primaryMayBeChanging() bool {
	switch p := s.pg(); {
	case !p.CanBypassArchive || p.Data.Restored || p.Data.Recovering: // a backup gets its WAL from the archive
		return false
	case s.Role() != "replica" || s.ReadOnly() || s.Phase == Stopping:
		return false
	case s.Bypass.Until != 0: // the leader has announced its stop
		return true
	case s.isSuccessor() && (s.holdsLock() || !s.Settings.Pause):
		return true
	case s.Settings.Pause:
		return false
	case s.seeksLeader() || s.beforeFork():
		return true
	default:
		lostStream := !p.Streaming && (s.Postgres.StreamEnd != 0 || s.Bypass.Since != 0)
		return s.wantsStream() && (lostStream || s.leaderPromotes())
	}
}

// keepArchiveRule maintains what ArchiveRule goes by.
func (e *effects) keepArchiveRule() {
	w, p := &e.Bypass, e.pg()
	switch {
	case !p.CanBypassArchive:
		w.Complete = false
	case e.isSuccessor(): // the lock has changed the keys that showed it
	case e.Phase == Racing:
		w.Complete = e.race().Complete() && !e.lastLeader().LocalCommit
	default:
		w.Complete = e.otherLeads() // only a member with all WAL is handed the lock
	}
	if !e.primaryMayBeChanging() {
		w.Since, w.StreamBy, w.Restarted, w.Needed = 0, 0, false, false
		return
	}
	// Each replayed segment withdraws the finding that the WAL is gone, but the next one has to come from the archive too.
	stillNeeded := w.Needed && w.Since >= e.Store.LeaderSince && !e.Postgres.Lasts
	w.Needed = e.neededWALGone() || stillNeeded
	// The wait for the new stream begins when PostgreSQL can ask for one.
	inUnguardedCall := p.ArchiveCall.For > 0 && !p.ArchiveCall.Guarded
	changeBegins := w.Since == 0 || e.seeksLeader()
	cannotAsk := !p.Running || inUnguardedCall || changeBegins
	nearsFork := e.beforeFork() && (cannotAsk || e.Postgres.Lasts)
	if e.wantsStream() && (e.leaderPromotes() || nearsFork) {
		w.StreamBy = e.Now.Add(bypassLingers)
	}
	newChange := w.Since == 0 || w.Since < e.Store.LeaderSince
	awaitsStream := w.Until != 0 || e.Now < w.StreamBy
	if newChange || awaitsStream {
		w.Since = e.Now
	}
}

// archiveHangsRule restarts a standby that waits for a call which began before the guard was in place. Nothing else ends such a
// call. The restart replays the WAL since the last restartpoint again, so the call gets that much more time.
func archiveHangsRule() rule {
	return rule{
		id: "archive-hangs", trigger: ParametersOutgrown, only: func(s *State) bool { return s.pg().ArchiveCall.For > 0 },
		when: func(s *State) (bool, string) {
			p, patience := s.pg(), s.ArchiveRule().Patience
			leader := s.leaderMember()
			maySync := s.Settings.Sync && !s.Settings.Tags.NoSync
			hasLeader := leader.State != "" && s.otherLeads() && !s.seeksLeader()
			confirms := maySync && hasLeader && !s.operationRuns()
			replay := time.Duration((p.Replayed-min(p.Replayed, p.Data.RedoLSN))/replayRate) * time.Second
			switch {
			case p.ArchiveCall.Guarded || !p.BypassesArchive || s.Bypass.Restarted:
				return false, "a restart would not shorten the wait for the archive"
			case s.Phase != Promoting && !confirms:
				return false, "no commit waits for this standby"
			case !s.standbyUp() || !p.Data.Standby || s.Postgres.At != s.Now:
				return false, "PostgreSQL has not just been seen in recovery"
			case patience == 0 || p.ArchiveCall.For < patience+replay:
				return false, "restore_command may still answer"
			case s.Phase != Promoting && s.anotherConfirms() && p.ArchiveCall.For < spareWait:
				return false, "restore_command may still answer, and another standby confirms commits"
			default:
				return true, s.ArchiveWait() + "; only a restart of the standby ends that call"
			}
		},
		do: func(e *effects) {
			e.Bypass.Restarted = true
			e.Restart = RestartWork{Stage: restartStop, ID: "scheduled"}
			e.operate(Stop{Mode: "fast", Patience: time.Second, Urgent: true})
		},
		status: says("restart initiated"),
	}
}

// anotherConfirms reports whether another synchronous standby streams, and the primary has not changed.
func (s *State) anotherConfirms() bool {
	return !s.beforeFork() && !s.leaderPromotes() && slices.ContainsFunc(s.view().Members, func(m events.Member) bool {
		return m.Name != s.Self && m.ReplicationState == "streaming" && s.inSyncKey(m.Name)
	})
}

// ArchiveWait says which call of restore_command holds this member up, or is empty. Outside a change of the primary, a standby
// that reads the archive is nearly always in some call, and only a long one counts.
func (s *State) ArchiveWait() string {
	call := s.pg().ArchiveCall
	ordinary := s.Bypass.Since == 0 && call.For < briefFor
	if !s.pg().Running || call.For == 0 || ordinary {
		return ""
	}
	return fmt.Sprintf("waiting for the WAL archive: restore_command has not delivered %s for %s", cmp.Or(call.File, "a file"),
		call.For.Round(time.Second))
}

// withArchiveWait adds ArchiveWait to a reason.
func (s *State) withArchiveWait(reason string) string {
	if wait := s.ArchiveWait(); wait != "" {
		return reason + "; " + wait
	}
	return reason
}

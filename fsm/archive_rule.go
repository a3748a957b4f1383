package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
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
func (s *State) isSuccessor() bool { return s.holdsLock() || s.lockNamesSelf() }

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

// keepArchiveRule updates the facts from which ArchiveRule is computed.
func (e *effects) keepArchiveRule() {
	w, p := &e.Bypass, e.pg()
	switch {
	case !p.CanBypassArchive:
		w.Complete = false
	case e.isSuccessor(): // taking the lock has changed the keys that showed whether it is complete, so the value stays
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
	// A standby on its way to the new leader leaves the archive alone until StreamBy, because a slow call would delay its stream.
	// That time must not run out before PostgreSQL can ask for the stream.
	inUnguardedCall := p.ArchiveCall.For > 0 && !p.ArchiveCall.Guarded
	changeBegins := w.Since == 0 || e.seeksLeader()
	cannotAsk := !p.Running || inUnguardedCall || changeBegins
	nearsFork := e.beforeFork() && (cannotAsk || e.Postgres.Lasts)
	if e.wantsStream() && (e.leaderPromotes() || nearsFork) {
		w.StreamBy = e.Now.Add(bypassLingers)
	}
	// The time for brief waits starts again with each new leader, and does not run while a stream is expected.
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
			// A restart ends all sessions, so it is worth it only if a promotion or commits wait for this standby.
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
			e.Restart.beginForStandby()
			e.operate(Stop{Mode: "fast", Patience: time.Second, Urgent: true})
		},
		status: says("restart initiated"),
	}
}

// anotherConfirms reports whether another synchronous standby streams, and the primary has not changed.
func (s *State) anotherConfirms() bool {
	return !s.beforeFork() && !s.leaderPromotes() && s.someMember(func(m events.Member) bool {
		return m.Name != s.Self && m.ReplicationState == "streaming" && s.inSyncKey(m.Name)
	})
}

// ArchiveWait says which call of restore_command this member is waiting for, or is empty. A standby that reads the archive is
// nearly always in some call. So outside a change of the primary, only a long call counts.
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

// noteArchiveCall keeps a promotion that waits for restore_command from counting as stuck. Each new call counts as progress. So
// does a call that lasts, if the archive rule will end it, or if another member waits for the archive too and would do no better.
func (s *State) noteArchiveCall() {
	call := s.pg().ArchiveCall
	switch {
	case s.Phase != Promoting || call.For == 0:
	case call.Guarded, s.someMember(func(m events.Member) bool { return m.AwaitsArchive && m.Name != s.Self }),
		s.pg().BypassesArchive && s.pg().Data.Standby && !s.Bypass.Restarted:
		s.Bypass.Called = s.Now
	default:
		s.Bypass.Called = max(s.Bypass.Called, s.Now.Add(-call.For))
	}
}

// In a planned change of the primary, a standby gets all WAL by its stream. It needs only one answer from the archive: whether
// that has a later timeline. So the leader announces its stop while it still serves. Each standby then asks the archive in
// advance, and says in its member key when it is done (S68). The code calls this the bypass.

// BypassArchive asks the archive for the timeline after Timeline. Unless it delivers that within Timeout, PostgreSQL doesn't
// repeat the question until For has passed.
type BypassArchive struct {
	Timeline events.Timeline `json:"timeline"`
	Timeout  time.Duration   `json:"timeout"`
	For      time.Duration   `json:"for"`
}

func (BypassArchive) Kind() string   { return "bypass-archive" }
func (BypassArchive) traits() traits { return traits{laneFree, anyMember, noStore} }

// EndBypass has the standby run restore_command again. Only journals of earlier releases have it.
type EndBypass struct{}

func (EndBypass) Kind() string   { return "end-bypass" }
func (EndBypass) traits() traits { return traits{laneFree, anyMember, noStore} }

// BypassWork is this member's use of the archive in a change of the primary.
type BypassWork struct {
	// Announced is when this leader announced its planned stop, or 0.
	Announced events.Instant `json:"announced,omitempty"`
	// Stop is the last announcement of a planned stop for which this standby asked the archive. Asked is when, and Timeline is the
	// standby's timeline then. Answered is the last announcement for which that question has ended, successfully or not.
	Stop     string          `json:"stop,omitempty"`
	Answered string          `json:"answered,omitempty"`
	Asked    events.Instant  `json:"asked,omitempty"`
	Timeline events.Timeline `json:"timeline,omitempty"`
	// Until is when the bypass ends, unless the standby is seen streaming before. It is 0 if none is wanted.
	Until events.Instant `json:"until,omitempty"`
	// On and Again are only in journals of earlier releases.
	On    bool           `json:"on,omitempty"`
	Again events.Instant `json:"again,omitempty"`
	// Since is when the change of the primary last made progress, or 0 if no change is under way.
	Since events.Instant `json:"since,omitempty"`
	// StreamBy is until when this standby counts on a stream from the new leader, and leaves the archive alone.
	StreamBy events.Instant `json:"stream_by,omitempty"`
	// Complete is set if this member has every acknowledged commit. If it gets the leader lock, it then needs nothing from the
	// archive.
	Complete bool `json:"complete,omitempty"`
	// Needed is set once the leader has been found to lack WAL that this standby needs. Only the archive can bring that.
	Needed bool `json:"needed,omitempty"`
	// Restarted is set once the standby has been restarted to end a call.
	Restarted bool `json:"restarted,omitempty"`
	// Called is when a promotion was last seen to wait for restore_command. That wait does not count as a promotion that is stuck.
	Called events.Instant `json:"called,omitempty"`
}

const (
	// lookupTimeout is how long the archive may take to answer. The question is repeated at that interval while the stop is
	// prepared, and each answer counts for lookupCounts.
	lookupTimeout = briefWait
	lookupCounts  = 15 * time.Second
	// answerWait is how long a leader delays its stop for the standbys.
	answerWait = lookupTimeout + time.Second
	// bypassLingers is how long a bypass outlasts the stream or the announcement. A standby that has no new stream by then may need
	// WAL from the archive.
	bypassLingers = 3 * time.Second
	// canBypass is what a standby publishes until it has answered an announcement.
	canBypass = "able"
)

// announcement returns the text by which this leader's member key announces its planned stop, or "" if it plans none.
func (s *State) announcement() string {
	if s.Bypass.Announced == 0 {
		return ""
	}
	return strconv.FormatInt(int64(s.Bypass.Announced), 10)
}

// announcedStop returns the announcement of the member that leads, if that is another one. A standby that has yet to reach the
// leader's timeline ignores it, because it would ask the archive for the wrong number.
func (s *State) announcedStop() string {
	m := s.leaderMember()
	if !s.otherLeads() || s.pg().Timeline < m.Timeline {
		return ""
	}
	return m.PlannedStop
}

// willBypass reports whether this member will answer an announcement once it streams. It publishes that in advance, because the
// leader may see the new stream before this agent does, and would not wait for it.
func (s *State) willBypass() bool {
	return s.pg().CanBypassArchive && !s.avoidsLeader() && s.Role() == "replica"
}

// bypassAnswer returns for the member key which announcement this standby has answered, or that it is able to answer one.
func (s *State) bypassAnswer() string {
	switch {
	case !s.willBypass():
		return ""
	case s.Bypass.Answered != "":
		return s.Bypass.Answered
	default:
		return canBypass
	}
}

// yetToBypass returns a standby whose calls of the archive would hold up writes, and that has not answered. Besides the
// successor, that is any standby in synchronous mode, because the first commit may wait for its new stream.
func (s *State) yetToBypass(successor events.NodeName) events.NodeName {
	members := s.view().Members
	i := slices.IndexFunc(members, func(m events.Member) bool {
		// After a shutdown without a successor there are no commits to hold up.
		commitsResume := successor != "" || s.Shutdown == ""
		holdsUpWrites := m.Name == successor || s.Settings.Sync && !m.Tags.NoSync && commitsResume
		unanswered := m.ArchiveBypass != "" && m.ArchiveBypass != s.announcement()
		connected := s.receivesWAL(m.Name) || m.XLogLocation > s.pg().Position // it may have begun since the last observation
		// A standby that doesn't stream never answers, and would only delay the stop.
		return holdsUpWrites && unanswered && connected && !m.Tags.NoStream
	})
	if i < 0 {
		return ""
	}
	return members[i].Name
}

// awaitsBypass reports whether the planned stop still waits for such a standby.
func (s *State) awaitsBypass(successor events.NodeName) bool {
	at := s.Bypass.Announced
	inTime := at == 0 || s.Now.Sub(at) < answerWait
	return s.yetToBypass(successor) != "" && !s.storeDown() && inTime
}

// keepAnnouncing announces a planned stop from its preparation until it is over or given up.
func (e *effects) keepAnnouncing() {
	stopping := e.stepsDown() && e.Demote.Planned || e.Phase == Restarting
	switch due, successor := e.plannedStop(); {
	case !due && !stopping && !e.awaitsSuccessor():
		e.Bypass.Announced = 0
	case due && e.Bypass.Announced == 0 && e.yetToBypass(successor) != "":
		e.Bypass.Announced = e.Now
	}
}

// keepBypass begins, renews and ends a standby's part in a planned change.
func (e *effects) keepBypass() {
	w, stop := &e.Bypass, e.announcedStop()
	if !e.bypassServes() {
		w.Until = 0
	}
	streams := e.Phase == Following && e.pg().Streaming
	if stop == "" || !e.willBypass() || !streams {
		return
	}
	if w.Until != 0 {
		w.Until = e.Now.Add(bypassLingers)
	}
	askAgain := w.Until != 0 && e.Now.Sub(w.Asked) >= lookupTimeout
	if due := stop != w.Stop || askAgain; due && !e.InFlight(BypassArchive{}) {
		w.Stop, w.Asked, w.Timeline, w.Until = stop, e.Now, e.pg().Timeline, e.Now.Add(bypassLingers)
		e.order(BypassArchive{Timeline: w.Timeline, Timeout: lookupTimeout, For: lookupCounts})
	}
}

// bypassServes reports whether the planned change is still under way, and has not turned into a failover.
func (s *State) bypassServes() bool {
	if s.Phase == Promoting {
		return s.Bypass.Until != 0
	}
	follows := s.Phase == Following || s.Phase == Rejoining
	if !follows || s.Now >= s.Bypass.Until {
		return false
	}
	arrived := s.pg().Streaming && s.pg().Timeline != s.Bypass.Timeline
	failsOver := s.lockFree() || s.avoidsLeader()
	return !arrived && !failsOver
}

// outcomeBypass lets the leader go on with its planned stop. A failure is an answer too.
func (s *State) outcomeBypass() { s.Bypass.Answered = s.Bypass.Stop }

package fsm

import (
	"slices"
	"strconv"
	"time"

	"github.com/pgregent/regent/events"
)

// In a planned change a standby gets all WAL by the stream, and only one answer of the archive matters: whether it has a later
// timeline. So the leader announces its stop while it still serves. Each standby asks that question ahead, and says in its member key
// when it is done (S68).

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
	// Stop is the announcement for which this standby last asked the archive, at Asked and on Timeline. Answered is the last one for
	// which it has an answer, good or bad.
	Stop     string          `json:"stop,omitempty"`
	Answered string          `json:"answered,omitempty"`
	Asked    events.Instant  `json:"asked,omitempty"`
	Timeline events.Timeline `json:"timeline,omitempty"`
	// Until is when the bypass ends, unless the standby is seen streaming before. It is 0 if none is wanted.
	Until events.Instant `json:"until,omitempty"`
	// On and Again are only in journals of earlier releases.
	On    bool           `json:"on,omitempty"`
	Again events.Instant `json:"again,omitempty"`
	// Since is when the change last made a step, or 0 if there is none.
	Since events.Instant `json:"since,omitempty"`
	// StreamBy is until when this standby counts on a stream from the new leader, and leaves the archive alone.
	StreamBy events.Instant `json:"stream_by,omitempty"`
	// Complete is set if this member has every acknowledged commit, should it get the leader lock now.
	Complete bool `json:"complete,omitempty"`
	// Needed is set once the leader has been found to lack WAL that this standby needs. Only the archive can bring that.
	Needed bool `json:"needed,omitempty"`
	// Restarted is set once the standby has been restarted to end a call.
	Restarted bool `json:"restarted,omitempty"`
	// Called is when a wait for the archive last excused a promotion that replays nothing.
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

// announcement identifies this leader's planned stop. It is empty if there is none.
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

// willBypass reports whether this member will act on an announcement once it follows and streams. That is published ahead, because the
// leader can see a new stream before the standby's own agent does.
func (s *State) willBypass() bool {
	return s.pg().CanBypassArchive && !s.avoidsLeader() && s.Role() == "replica"
}

// bypassAnswer is for the member key.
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
		primaryFollows := successor != "" || s.Shutdown == ""
		mayConfirm := s.Settings.Sync && !m.Tags.NoSync && primaryFollows
		needed := m.Name == successor || mayConfirm
		unanswered := m.ArchiveBypass != "" && m.ArchiveBypass != s.announcement()
		connected := s.receivesWAL(m.Name) || m.XLogLocation > s.pg().Position // it may have begun since the last observation
		streams := connected && !m.Tags.NoStream
		return needed && unanswered && streams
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
	return s.yetToBypass(successor) != "" && s.Store.DownSince == 0 && inTime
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

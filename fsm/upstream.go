package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/topology"
)

// This file says which server a standby should stream from, and whether its history must be compared with the leader's first
// (S23).

// waitLimit is how long a standby may be without a stream before its history is compared with the leader's. The time
// doubles with each comparison that finds nothing wrong.
const waitLimit = 2 * time.Second

// upstream returns the server that this member should follow, or nil.
func (s *State) upstream() *events.Upstream {
	v, leader := s.view(), s.leader().Name
	switch {
	case s.mayHaveVoted():
		return nil
	case s.followsPromise():
		v.Members, leader = s.Peers(), s.Failsafe.Promise.To
	case !s.otherLeads():
		return nil
	}
	me := events.Member{Name: s.Self, Tags: s.tagsInEffect(s.Settings.Tags)}
	return topology.Address(v, topology.Follows(v, me, leader))
}

// leaderAddress returns the address of the leader's PostgreSQL. It is nil unless another member leads and has published one,
// and while this member has voted.
func (s *State) leaderAddress() *events.Upstream {
	if !s.otherLeads() || s.mayHaveVoted() {
		return nil
	}
	return topology.Address(s.view(), s.leader().Name)
}

// wrongUpstreamRule stops a standby that waits for the WAL to become consistent, unless this run has started it under the
// current leader. It can't be pointed at another upstream while it doesn't answer, so it rejoins like a stopped one.
func wrongUpstreamRule() rule {
	return rule{
		id: "wrong-upstream", only: func(s *State) bool { return s.pg().Running && s.pg().AwaitsWAL },
		when: func(s *State) (bool, string) {
			switch {
			case s.Settings.Pause || s.upstream() == nil || !s.otherLeads():
				return false, "maintenance mode is on, or there is no leader to stream from"
			case s.observationOutdated() && !s.doing(StartStandby{}):
				return false, "an operation is under way, or its result has not been observed yet"
			case s.Phase != Joining && s.Rejoin.Leader == s.leader().Name:
				return false, "PostgreSQL was started under the current leader"
			default:
				return true, "PostgreSQL needs more WAL before it accepts connections; restarting it to follow " + s.leaderName()
			}
		},
		do: func(e *effects) {
			e.Rejoin.endStage()
			e.Rejoin.explain("it got no WAL from its upstream")
			e.stopStandby()
		},
		status: says("starting as a secondary"),
	}
}

// needsComparison reports whether following the leader without a comparison could overwrite local WAL. Two independent
// promotions give their timelines the same number. So timeline numbers are proof in only two cases. Either the leader's
// is higher. Or the leader is still a standby on the same timeline, and this server has streamed since its start;
// before that it may have been promoted unnoticed.
func (s *State) needsComparison() bool {
	forked, _ := s.leaderForkedEarlier()
	switch {
	case forked:
		return true
	case !s.otherLeads(), s.Postgres.Judged != 0 && s.Postgres.Judged == s.Store.LeaderSince, s.streamsFromLeader():
		return false
	}
	m := s.leaderMember()
	ours := s.pg().Timeline
	switch {
	case s.Postgres.Wrote || ours > m.Timeline:
		return true
	case ours == m.Timeline: // an equal number proves nothing if either may have been promoted
		return m.IsPrimary() || s.Postgres.StreamEnd == 0
	default:
		return false
	}
}

// leaderForkedEarlier reports whether the history key shows that the leader left this standby's timeline before its position. The
// walreceiver then gets the WAL up to the fork, exits, and is restarted. That looks like a stream most of the time, but
// makes no progress. A comparison with the current leader overrules the history key.
func (s *State) leaderForkedEarlier() (bool, string) {
	if s.ReadOnly() {
		return s.standbyLeaderForked()
	}
	if !s.otherLeads() || s.Postgres.Compared != 0 && s.Postgres.Compared == s.Store.LeaderSince {
		return false, ""
	}
	lines := s.view().History.Lines
	if k := s.view().Sync; k.History.Fork != 0 && k.Leader == s.leader().Name {
		// Commits may wait for this member already, and it would confirm them with a position of another history.
		lines = append(slices.Clone(lines), events.HistoryLine{Timeline: k.History.Timeline, LSN: k.History.Fork})
	}
	for _, l := range lines {
		if l.Timeline == s.pg().Timeline && s.position() > l.LSN {
			return true, fmt.Sprintf("%s's history left timeline %d at %s, and this member is at %s", s.leader().Name, l.Timeline, l.LSN,
				s.position())
		}
	}
	return false, ""
}

// streamsFromLeader reports whether this member streams from the leader, and can't have WAL of its own.
func (s *State) streamsFromLeader() bool {
	up := s.leaderAddress()
	streams := up != nil && s.pg().Streaming && s.pg().Upstream == up.Addr()
	return streams && !s.Postgres.Wrote
}

// neededWALGone reports whether the leader has removed the WAL that this standby needs next. A stream that ends again at
// once does not disprove that.
func (s *State) neededWALGone() bool {
	goneFromLeader := s.Rejoin.Gone && s.Rejoin.Leader == s.leader().Name
	return goneFromLeader && s.standbyUp() && !s.Postgres.Lasts
}

// replayHeld says what holds up replay by the user's own settings, or is empty. PostgreSQL asks for a stream only when it has
// replayed all WAL that it can find by itself, so the lack of one then says nothing about the data or the upstream.
func (s *State) replayHeld() string {
	switch p := s.pg(); {
	case p.ReplayBlockedBy != "":
		return "replay waits for the query of " + p.ReplayBlockedBy
	case p.ReplayDelayed:
		return "replay waits for recovery_min_apply_delay"
	case p.ReplayPaused && p.Outgrown == "":
		return "replay is paused"
	default:
		return ""
	}
}

// outcomeFollow handles the end of a change of the upstream, by a reload or by a restart.
func (e *effects) outcomeFollow(ev events.ActionFinished) {
	// The restart keeps the phase, or a leader race would forget the member that it fetches WAL from. A vote is given only
	// after it, when another Follow has confirmed that no walreceiver is left (S31).
	if ev.Result.NeedsRestart && e.standbyUp() && e.Shutdown == "" {
		e.operate(RestartStandby{Upstream: ev.Result.Upstream})
		return
	}
	e.outcomeRejoin(ev)
	e.Vote.Finish(ev, e.Now.Add(raceRetry))
	switch {
	case e.Phase != Following:
	case ev.Class == events.Done:
		e.callReloaded()
	default:
		e.Rejoin.holdUntil(e.Now.Add(e.pollPause(backoff(1), max(e.Since, e.Store.LeaderSince))))
		if ev.Result.Divergence != nil {
			e.Postgres.doubtHistory()
		}
	}
}

package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// waitLimit is how long a standby may be without a stream before its history is compared with the leader's. The time
// doubles with each comparison that finds nothing wrong.
const waitLimit = 2 * time.Second

func followingRules() []rule {
	rules := []rule{leavingSyncRule(), shutdownRule(), foreignRule(), displacedRule(), toleratedRule(), pausedForeignRule(),
		rogueRule(), adoptRule(), postgresLostRule(), hiddenRule(), outgrownRule(), archiveHangsRule(), relayRule(),
		replacedRule(), unconfirmedDataRule(), claimRule(fromTheStart), {
			id: "handed-over", trigger: HandedOver,
			when: func(s *State) (bool, string) {
				if !s.mayActAsLeader() {
					return false, "this member does not hold a confirmed leader lock"
				}
				return true, "the leader lock is attached to this member's lease, as a renewal has confirmed"
			},
			do: func(e *effects) {
				e.promote() // first, because an operator's request may be what admits this member
				if e.view().Failover.Leader != e.Self {
					e.answerRequest()
				}
			},
			status: says("promoted self to leader because I had the session lock"),
		}, {
			id: "confirm", when: func(s *State) (bool, string) {
				if s.leader().Name != s.Self {
					return false, "leader is " + orNone(string(s.leader().Name))
				}
				_, text := s.lockUnconfirmed()
				return true, text
			},
			do:     func(e *effects) { e.rereadLock() },
			status: secondaryStatus,
		}, reinitRule(), dropScheduleRule(), restartRule()}
	rules = append(append(rules, leaderDeadRule()), upstreamRules()...)
	return append(rules,
		rule{
			id: "leader-gone", trigger: LeaderGone,
			when: func(s *State) (bool, string) {
				if !s.lockFree() {
					return false, "leader is " + orNone(string(s.leader().Name))
				}
				if ok, text := s.mayRace(); !ok {
					return false, text
				}
				return true, "the leader lock is free"
			},
			do:     func(e *effects) { e.beginRace() },
			status: says("the leader lock is free, comparing with the other members"),
		},
		voteRule(), deadClaimRule(func(s *State) bool { return s.lockFree() && len(s.Gone) > 0 }),
		unresponsiveRule(),
		rule{
			id: "following", when: func(s *State) (bool, string) {
				if s.lockFree() {
					if ok, text := s.mayRace(); !ok {
						return true, "there is no leader, and this member may not lead: " + text
					}
				}
				if s.neededWALGone() && s.Rejoin.NoCopy != "" {
					return true, "not streaming: " + walGone + "; the data is not replaced: " + s.Rejoin.NoCopy
				}
				if s.neededWALGone() {
					return true, "not streaming: " + walGone
				}
				if !s.pg().Streaming {
					return true, s.withArchiveWait("not streaming, configured upstream: " + orNone(s.pg().ConfiguredUpstream))
				}
				return true, "streaming from " + orNone(s.pg().Upstream) + s.whyReplicateFromIgnored()
			},
			status: func(s *State) string {
				if s.neededWALGone() {
					return "not streaming from the leader (" + string(s.leader().Name) + "): " + walGone
				}
				if s.lockFree() && s.whyNeverLeads() != "" {
					return "following a different leader because I am not allowed to promote"
				}
				if s.lockFree() {
					if barred, _ := s.situation().SyncBars(); barred {
						return "following a different leader because i am not the healthiest node"
					}
				}
				if s.lockFree() && s.clusterKindUnknown() {
					return "not promoting: " + s.whyReadOnly()
				}
				return secondaryStatus(s) + s.whyReplicateFromIgnored()
			},
		},
	)
}

func postgresLostRule() rule {
	return rule{
		id: "postgres-lost", trigger: PostgresLost,
		when: func(s *State) (bool, string) {
			if s.pg().Running || s.operationRuns() {
				return false, "PostgreSQL runs"
			}
			return true, s.downText()
		},
		status: says("starting as a secondary"),
	}
}

// upstreamRules keep the standby on the right upstream, and streaming.
func upstreamRules() []rule {
	return []rule{
		{
			id: "busy", when: func(s *State) (bool, string) {
				if s.Op == nil {
					return false, "no operation is under way"
				}
				return true, s.Op.Kind + " is under way"
			},
			status: secondaryStatus,
		},
		awaitLeadersCopyRule(),
		{
			id: "promoted-meanwhile", only: func(s *State) bool {
				uncompared := s.Postgres.Wrote && s.Postgres.Judged == 0
				return uncompared && !s.Settings.Pause && !s.ReadOnly()
			},
			when: func(s *State) (bool, string) {
				return reasonFor(s.standbyUp() && s.seeksUpstream() && s.Now >= s.Rejoin.NotBefore,
					"this server was a primary: detaching it, because WAL from its upstream could overwrite its own",
					"there is no upstream to detach from")
			},
			do:     func(e *effects) { e.operate(Follow{Certain: true}) },
			status: secondaryStatus,
		},
		{
			id: "history-unsure", trigger: HistoryUnsure,
			when: func(s *State) (bool, string) {
				up := s.upstream()
				forked, where := s.leaderForkedEarlier()
				mayFollow := s.standbyUp() && !s.avoidsLeader()
				switch {
				case forked && mayFollow && !s.Settings.Pause:
					return true, where
				case up == nil || !mayFollow || s.pg().ConfiguredUpstream == up.Addr():
					return false, "the upstream does not have to change"
				case s.needsComparison():
					return true, "the timeline history must be compared with that of " + string(s.leader().Name) + " before following it"
				default:
					return false, "the local history is known to be a part of the new leader's"
				}
			},
			do: func(e *effects) {
				// The old upstream may get another history meanwhile, and its WAL would overwrite the local one.
				if up := e.upstream(); up != nil && e.seeksUpstream() && e.pg().ConfiguredUpstream != up.Addr() {
					e.operate(Follow{})
				}
			},
			status: secondaryStatus,
		},
		{
			id: "leader-changed", trigger: LeaderChanged,
			when: func(s *State) (bool, string) {
				up, alone := s.upstream(), s.Settings.Tags.NoStream && s.otherLeads() && s.pg().ConfiguredUpstream != ""
				switch {
				case up == nil && !alone, s.avoidsLeader():
					return false, "there is no other upstream"
				case !s.standbyUp():
					return false, "PostgreSQL does not answer"
				case !alone && s.pg().ConfiguredUpstream == up.Addr():
					return false, "already pointed at " + string(up.Name)
				case s.Now < s.Rejoin.NotBefore:
					return false, "pausing after a failed attempt: " + s.Rejoin.Why
				case alone:
					return true, "tagged nostream, and pointed at " + s.pg().ConfiguredUpstream
				default:
					return true, fmt.Sprintf("upstream should be %s (%s), is %s", up.Name, up.Addr(), orNone(s.pg().ConfiguredUpstream))
				}
			},
			do: func(e *effects) {
				e.Rejoin.follow(e.leader().Name)
				needsRestart := e.Settings.Tags.NoStream && e.pg().ServerVersion/10000 == 12 // no reload removes its upstream
				e.operate(Follow{Upstream: e.upstream(), Timeline: e.pg().Timeline, Certain: needsRestart && !e.Settings.Pause})
			},
			status: secondaryStatus,
		},
		{
			id: "not-streaming", trigger: NotStreaming,
			when: func(s *State) (bool, string) {
				m, known := s.view().Member(s.leader().Name)
				switch {
				case !s.otherLeads():
					return false, "no other member leads"
				case s.Settings.Pause:
					return false, "maintenance mode is on"
				case s.pg().Streaming || s.Settings.Tags.NoStream:
					return false, "PostgreSQL is streaming"
				case !s.standbyUp():
					return false, "PostgreSQL does not answer"
				case !known || !s.leaderServes(m):
					return false, "the leader's PostgreSQL is not a primary yet"
				case s.avoidsLeader():
					return false, "the leader may be dead, and a successor may be needed"
				case s.replayHeld() != "":
					return false, s.replayHeld()
				case s.Now < s.timeoutEnd():
					return false, "the stream has not been down for long"
				default:
					return true, fmt.Sprintf("no stream from %s for %s", s.leader().Name,
						s.Now.Sub(s.lastProgress()).Round(time.Millisecond))
				}
			},
		},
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
			e.Postgres.Wrote, e.Postgres.Judged = true, 0
		}
	}
}

// seeksUpstream reports whether the standby has an upstream and no stream. WAL may then begin to arrive at any time.
func (s *State) seeksUpstream() bool { return s.pg().ConfiguredUpstream != "" && !s.pg().Streaming }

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

// streamsFromLeader reports whether this member streams from the leader, and can't have WAL of its own.
func (s *State) streamsFromLeader() bool {
	up := s.leaderAddress()
	streams := up != nil && s.pg().Streaming && s.pg().Upstream == up.Addr()
	return streams && !s.Postgres.Wrote
}

// timeoutEnd returns when the history of a standby without a stream is compared.
func (s *State) timeoutEnd() events.Instant {
	return s.lastProgress().Add(waitLimit * time.Duration(1<<min(s.Rejoin.Stalls, 5)))
}

// neededWALGone reports whether the leader has removed the WAL that this standby needs next. A stream that ends again at
// once does not disprove that.
func (s *State) neededWALGone() bool {
	goneFromLeader := s.Rejoin.Gone && s.Rejoin.Leader == s.leader().Name
	return goneFromLeader && s.standbyUp() && !s.Postgres.Lasts
}

// lastProgress returns when the standby last made progress. Replay counts too, since it may get WAL from an archive.
// The time in which replay was held up doesn't count against it.
func (s *State) lastProgress() events.Instant {
	return max(s.Postgres.StreamedAt, s.Postgres.ReplayedAt, s.Postgres.HeldAt, s.Since, s.Store.LeaderSince)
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

// resumedEnd returns until when no member races after maintenance mode. A member that has not heard of the mode's end
// keeps its primary running without a lease (S11).
func (s *State) resumedEnd() events.Instant {
	paused := slices.ContainsFunc(s.view().Members, func(m events.Member) bool { return m.Pause && m.Name != s.Self })
	paused = paused && !s.Settings.Pause                           // while the mode is on, no member has its end to hear of
	if s.Store.ResumedAt != 0 && (paused || s.Pause.Left != nil) { // the agent that left may be about to take charge again
		return s.Store.ResumedAt.Add(s.Settings.TTL)
	}
	return 0
}

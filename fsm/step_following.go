package fsm

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
)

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
				if !s.lockNamesSelf() {
					return false, "leader is " + orNone(s.leaderName())
				}
				_, text := s.lockUnconfirmed()
				return true, text
			},
			do:     (*effects).rereadLock,
			status: secondaryStatus,
		}, reinitRule(), dropScheduleRule(), restartRule()}
	rules = append(append(rules, leaderDeadRule()), upstreamRules()...)
	return append(rules,
		rule{
			id: "leader-gone", trigger: LeaderGone,
			when: func(s *State) (bool, string) {
				if !s.lockFree() {
					return false, "leader is " + orNone(s.leaderName())
				}
				if ok, text := s.mayRace(); !ok {
					return false, text
				}
				return true, "the leader lock is free"
			},
			do:     (*effects).beginRace,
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
					return "not streaming from the leader (" + s.leaderName() + "): " + walGone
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
					return true, "the timeline history must be compared with that of " + s.leaderName() + " before following it"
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

// seeksUpstream reports whether the standby has an upstream and no stream. WAL may then begin to arrive at any time.
func (s *State) seeksUpstream() bool { return s.pg().ConfiguredUpstream != "" && !s.pg().Streaming }

// timeoutEnd returns when the history of a standby without a stream is compared.
func (s *State) timeoutEnd() events.Instant {
	return s.lastProgress().Add(waitLimit * time.Duration(1<<min(s.Rejoin.Stalls, 5)))
}

// lastProgress returns when the standby last made progress. Replay counts too, since it may get WAL from an archive.
// The time in which replay was held up doesn't count against it.
func (s *State) lastProgress() events.Instant {
	return max(s.Postgres.StreamedAt, s.Postgres.ReplayedAt, s.Postgres.HeldAt, s.Since, s.Store.LeaderSince)
}

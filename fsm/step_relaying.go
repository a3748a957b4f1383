package fsm

import (
	"cmp"
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
)

// RelayWork is a standby leader's progress in following the remote.
type RelayWork struct {
	// Of is the address of the last comparison. Verdict is its result, or empty if it failed, and Why explains that.
	Of      string         `json:"of,omitempty"`
	Verdict events.Verdict `json:"verdict,omitempty"`
	Why     string         `json:"why,omitempty"`
	// Sound is set if the stream has not broken since a comparison found nothing wrong. A stream alone proves nothing,
	// because after a fork the walreceiver keeps reconnecting.
	Sound bool `json:"sound,omitempty"`
	// Diverged is set from a comparison that found WAL here which the remote lacks, until one finds none. Foreign is set if
	// the data can't be compared with the remote's at all.
	Diverged bool `json:"diverged,omitempty"`
	Foreign  bool `json:"foreign,omitempty"`
	// Reinit is set while an operator's request for a new copy of the remote is carried out.
	Reinit bool `json:"reinit,omitempty"`
	// Gone is set if the remote has removed the WAL that is needed next.
	Gone bool `json:"gone,omitempty"`
	// Judgements counts the comparisons since the stream was Sound. Rewinds counts those that ran or were refused against
	// the remote's Timeline, and Starts the consecutive failed starts.
	Judgements int             `json:"judgements,omitempty"`
	Timeline   events.Timeline `json:"timeline,omitempty"`
	Rewinds    int             `json:"rewinds,omitempty"`
	Starts     int             `json:"starts,omitempty"`
	// JudgeAt delays the next comparison. RetryAt delays any other operation after one that Failed.
	JudgeAt events.Instant `json:"judge_at,omitempty"`
	RetryAt events.Instant `json:"retry_at,omitempty"`
	Failed  string         `json:"failed,omitempty"`
	// ComparedAt is when this member, as a replica, last compared its history with a standby leader's.
	ComparedAt events.Instant `json:"compared_at,omitempty"`
}

// relayingRules are those of a standby leader. Nothing is writable, so the server is not stopped when the lease is
// lost.
func relayingRules() []rule {
	rules := []rule{shutdownRule(), foreignRule(), displacedRule(), toleratedRule(), pausedForeignRule(), rogueRule(), adoptRule(), {
		id: "over", trigger: RelayEnded,
		when: func(s *State) (bool, string) {
			if !s.holdsLock() {
				return true, "this member no longer holds the leader lock"
			}
			return reasonFor(!s.ReadOnly(), "this is no longer a standby cluster", s.whyReadOnly())
		},
		do: func(e *effects) {
			if e.doing(Judge{}) {
				e.abandon() // the connection to a dead remote may hang for long
			}
			e.Relay = RelayWork{}
		},
	}, {
		id: "unable", trigger: RelayFailed, when: (*State).cannotRelay,
		do: func(e *effects) {
			_, why := e.cannotRelay()
			e.beginDemotion(DemoteWork{Why: why, Mode: "kill"})
		},
		status: says("removed leader lock because postgres is not running"),
	}, keyMissingRule(), {
		id: "busy", when: func(s *State) (bool, string) {
			return reasonFor(s.observationOutdated() && !s.doing(Judge{}), "an operation is under way, or its result has not been observed yet",
				"no operation on PostgreSQL is under way")
		},
		status: relayStatus,
	}, reinitLeaderRule(), switchoverRule(), checkRequestRule(), refuseSwitchoverRule(), outgrownRule(), dropScheduleRule(), restartRule()}
	return append(append(rules, remoteRules()...), rule{
		id: "relaying", when: func(s *State) (bool, string) {
			switch trouble := cmp.Or(s.relayTrouble(), s.awaitsArchive()); {
			case trouble != "":
				return true, trouble
			case s.pg().Streaming:
				return true, "the standby leader, streaming from " + s.pg().Upstream
			case s.relaySource() == nil:
				return true, "the standby leader, with WAL from the archive alone"
			default:
				return true, "the standby leader, not streaming from " + s.relaySource().Addr()
			}
		},
		status: relayStatus,
	})
}

// remoteRules keep the server running, and on the remote's history. It serves reads whether the remote answers or not.
// Only an operator has its data replaced by a new copy, because it may be the last one left.
func remoteRules() []rule {
	free := func(s *State) bool { return !s.operationRuns() && s.Now >= s.Relay.RetryAt }
	return []rule{{
		id: "rewind", when: func(s *State) (bool, string) {
			return reasonFor(free(s) && s.relayRewinds(), "the local history has diverged from the remote's: "+s.Relay.Why, "no rewind is due")
		},
		do: func(e *effects) {
			if e.pg().Running {
				e.operate(Stop{Mode: "fast", Patience: 5 * time.Second})
			} else {
				e.operate(Rewind{Upstream: *e.relaySource()})
			}
		},
		status: relayStatus,
	}, {
		id: "follow", when: func(s *State) (bool, string) {
			want := ""
			if up := s.relayUpstream(); up != nil {
				want = up.Addr()
			}
			has := s.pg().ConfiguredUpstream
			mayFollow := free(s) && s.inStandbyCluster() && s.standbyUp()
			return reasonFor(mayFollow && has != want, "upstream should be "+orNone(want)+", is "+orNone(has), "no other upstream is due")
		},
		do:     func(e *effects) { e.operate(Follow{Upstream: e.relayUpstream()}) },
		status: relayStatus,
	}, {
		id: "judge", when: func(s *State) (bool, string) {
			up, w := s.relaySource(), s.Relay
			again := !w.Sound && s.Now >= w.JudgeAt
			wanted := up != nil && (w.Of != up.Addr() || again)
			due := wanted && !s.operationRuns()
			return reasonFor(due, "comparing the timeline history with the remote's", "no comparison is due")
		},
		do: func(e *effects) {
			up := e.relaySource()
			if e.Relay.Of != up.Addr() {
				e.Relay = RelayWork{Of: up.Addr()}
			}
			e.operate(Judge{Upstream: *up})
		},
		status: relayStatus,
	}, {
		id: "start", when: func(s *State) (bool, string) {
			return reasonFor(free(s) && !s.pg().Running, "PostgreSQL is down", "no start is due")
		},
		do: func(e *effects) {
			e.Postgres.Wrote = e.Postgres.Wrote || e.pg().Data.WasPrimary() && e.remoteVerdict() != events.VerdictFollow
			e.Relay.Starts++
			e.operate(StartStandby{Upstream: e.relayUpstream()})
		},
		status: relayStatus,
	}}
}

// relaySource is the remote, if this member is to stream from it.
func (s *State) relaySource() *events.Upstream {
	if s.Settings.Tags.NoStream {
		return nil
	}
	return s.remote()
}

// remoteVerdict returns the last verdict, if it was about the current remote.
func (s *State) remoteVerdict() events.Verdict {
	if up := s.relaySource(); up == nil || up.Addr() != s.Relay.Of {
		return ""
	}
	return s.Relay.Verdict
}

// relayUpstream returns the remote if a comparison allows following it (ADR 0015), or if the server already points at
// it and has no WAL of its own. It is nil otherwise.
func (s *State) relayUpstream() *events.Upstream {
	up, p := s.relaySource(), s.pg()
	if up == nil {
		return nil
	}
	pointsThere := p.ConfiguredUpstream == up.Addr() || p.Data.Upstream == up.Addr()
	if s.remoteVerdict() == events.VerdictFollow || pointsThere && !s.Postgres.Wrote {
		return up
	}
	return nil
}

func (s *State) relayRewinds() bool {
	allowed := s.Settings.UsePgRewind && !s.Settings.Pause
	return s.remoteVerdict() == events.VerdictRewind && allowed && s.Relay.Rewinds < maxRewinds
}

// cannotRelay reports whether the standby leader should release the leader key.
func (s *State) cannotRelay() (bool, string) {
	down := !s.pg().Running && !s.observationOutdated()
	switch {
	case down && s.pg().Data.Content != events.DataCluster:
		return true, "there is no data to start PostgreSQL from"
	case down && s.Settings.Pause && !s.stoppedForRequest():
		return true, "maintenance mode is on, and PostgreSQL is down: it is not started"
	case s.Settings.Pause || !s.hasCandidate():
		return false, "maintenance mode is on, or no replica can take over"
	case down && s.Relay.Starts >= reviveTries:
		return true, fmt.Sprintf("PostgreSQL was started %d times and doesn't stay up, and a replica can take over", s.Relay.Starts)
	case s.Postgres.Silent != 0 && s.pg().Running && s.Now.Sub(s.Postgres.Silent) >= s.hungTimeout():
		return true, "PostgreSQL has not answered for longer than primary_start_timeout, and a replica can take over"
	default:
		return false, "PostgreSQL is running, or may still start"
	}
}

func (e *effects) outcomeRelay(ev events.ActionFinished) {
	w, done := &e.Relay, ev.Class == events.Done
	switch ev.Action {
	case Judge{}.Kind():
		e.comparedWithRemote(ev)
		return
	case Clone{}.Kind():
		w.Judgements++
		if done {
			e.Relay, e.Postgres.Wrote = RelayWork{}, false
		}
	case Rewind{}.Kind():
		// Whatever pg_rewind says, the histories are compared again (S23). A rewind that failed for a cause outside
		// the data isn't counted.
		w.Verdict, w.Why, w.JudgeAt = "", ev.Why, 0
		if done || ev.Class == events.Refused && !ev.Result.Obstacle {
			w.Rewinds++
		}
	}
	w.Failed = ev.Why
	if done {
		w.Failed = ""
	} else {
		w.RetryAt = e.Now.Add(backoff(max(w.Starts, min(w.Judgements, 4))))
	}
}

func (e *effects) comparedWithRemote(ev events.ActionFinished) {
	w, d := &e.Relay, ev.Result.Divergence
	w.Judgements++
	w.JudgeAt = e.Now.Add(min(backoff(w.Judgements), max(e.Settings.LoopWait, waitLimit)))
	w.Foreign = ev.Class == events.Refused
	if d != nil {
		w.Diverged = d.Verdict != events.VerdictFollow
	}
	divergedFromStandby := d != nil && w.Diverged && d.UpstreamRecovering
	if divergedFromStandby && e.hasBeenPrimary() {
		// In a planned swap, it is the other cluster that has diverged, and this one has the acknowledged commits.
		w.Verdict, w.Why = events.VerdictClone, d.Why+"; a former primary is rewound only to a primary, and the remote is a standby"
		return
	}
	if ev.Class != events.Done || d == nil {
		w.Verdict, w.Why = "", ev.Why
		return
	}
	if d.UpstreamTimeline != w.Timeline {
		w.Timeline, w.Rewinds = d.UpstreamTimeline, 0
	}
	w.Verdict, w.Why, w.Gone = d.Verdict, d.Why, d.Gone
	if d.Verdict == events.VerdictFollow {
		e.Postgres.Wrote = false
		if w.Sound = e.pg().Streaming && e.pg().Upstream == w.Of && !d.Gone; w.Sound {
			w.Judgements, w.Rewinds = 0, 0
		}
	}
}

func (s *State) seeRelay() {
	if !s.pg().Streaming {
		s.Relay.Sound = false
	}
	if s.standbyUp() && s.Now.Sub(s.Postgres.UpAt) >= waitLimit {
		s.Relay.Starts = 0
	}
}

// keepRelay maintains the leader's keys in a standby cluster. The timelines are the remote's, so it writes no history
// key.
func (e *effects) keepRelay() {
	v, config := e.view(), e.Recall(e.view())
	if config == nil && v.Config.Stored() == 0 {
		config = []byte(e.Settings.BootstrapConfig)
	}
	if events.SaysStandby(config) { // any other would promote the cluster
		e.once(WriteConfig{JSON: string(config), Version: v.Config.Version})
	}
	if id := e.pg().Data.SystemID; !v.Initialize.SystemID.Valid() && id.Valid() && v.Config.Version != 0 {
		e.once(WriteInitialize{SystemID: id, Version: v.Initialize.Version})
	}
	if f := v.Failover; f.Pending() && f.Version == e.Store.Answered {
		e.once(ClearFailover{Version: f.Version})
	}
	if e.inStandbyCluster() && e.syncKey().Leader != "" { // after a promotion it would name members that lack later WAL
		e.writeSync(WriteSync{Delete: true})
	}
	e.keepStatus()
}

// relaySeeks reports whether a stream is about to begin. PostgreSQL is then polled, so that the stream is published
// before the next loop_wait.
func (s *State) relaySeeks() bool {
	return s.Phase == Relaying && s.remoteVerdict() == events.VerdictFollow && !s.pg().Streaming
}

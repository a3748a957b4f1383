package fsm

import "github.com/pgregent/regent/events"

// This file keeps a standby leader on the history of its remote, and writes its keys.

// RelayWork is a standby leader's progress in following the remote.
type RelayWork struct {
	// Of is the address of the last comparison. Verdict is its result, or empty if it failed, and Why explains that.
	Of      string         `json:"of,omitempty"`
	Verdict events.Verdict `json:"verdict,omitempty"`
	Why     string         `json:"why,omitempty"`
	// Sound is set if a comparison found no divergence, and the stream has not broken since. A stream alone proves nothing, because
	// a diverged standby's walreceiver keeps reconnecting.
	Sound bool `json:"sound,omitempty"`
	// Diverged is set from a comparison that found WAL here which the remote lacks, until one finds none. Foreign is set if
	// the data can't be compared with the remote's at all.
	Diverged bool `json:"diverged,omitempty"`
	Foreign  bool `json:"foreign,omitempty"`
	// Reinit is set while an operator's request for a new copy of the remote is carried out.
	Reinit bool `json:"reinit,omitempty"`
	// Gone is set if the remote has removed the WAL that is needed next.
	Gone bool `json:"gone,omitempty"`
	// Judgements counts the comparisons since the stream was last Sound. Rewinds counts the rewinds that ran or were refused while
	// the remote was on Timeline. Starts counts the failed starts in a row.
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

func (w *RelayWork) reset() { *w = RelayWork{} }

// askReinit notes an operator's request for a new copy, which begins without a pause.
func (w *RelayWork) askReinit() { w.Reinit, w.RetryAt, w.Starts, w.Failed = true, 0, 0, "" }

func (w *RelayWork) dropReinit() { w.Reinit = false }

func (s *State) noteComparisonWithStandbyLeader() { s.Relay.ComparedAt = s.Now }

// compareWithRemote starts a comparison. What was found out about another remote is forgotten.
func (e *effects) compareWithRemote() {
	up := e.relaySource()
	if e.Relay.Of != up.Addr() {
		e.Relay = RelayWork{Of: up.Addr()}
	}
	e.operate(Judge{Upstream: *up})
}

func (e *effects) startStandbyLeader() {
	e.Postgres.mayHaveOwnWAL(e.pg().Data.WasPrimary() && e.remoteVerdict() != events.VerdictFollow)
	e.Relay.Starts++
	e.operate(StartStandby{Upstream: e.relayUpstream()})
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

func (e *effects) outcomeRelay(ev events.ActionFinished) {
	w, done := &e.Relay, ev.Class == events.Done
	switch ev.Action {
	case Judge{}.Kind():
		e.comparedWithRemote(ev)
		return
	case Clone{}.Kind():
		w.Judgements++
		if done {
			w.reset()
			e.Postgres.hasNoOwnWAL()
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
		e.Postgres.hasNoOwnWAL()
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

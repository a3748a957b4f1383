package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// offerWait limits the search for a member with all WAL after an unplanned stop. The server is down, so no standby can
// receive any more.
const offerWait = 300 * time.Millisecond

// beginDemotion starts a demotion. PostgreSQL is stopped first (S1), and the leader key is released afterwards.
func (e *effects) beginDemotion(w DemoteWork) {
	w.Standbys = e.pg().Standbys
	if w.HandOff && e.isStandbyLeader() {
		w.Relayed = e.position()
	}
	if w.Planned {
		w.Written = max(e.position(), e.view().Status.Optime)
	}
	if w.Mode == "kill" {
		e.Yields = w.Why
	}
	w.Stage, w.StageAt = demoteStop, e.Now
	e.Demote = w
	if e.Restart.ID != "" {
		e.answerRestart(false, "restart failed")
	}
	e.Race.reset()
	e.Rejoin.endStage()
	e.Revive.reset()
	if !e.pg().Running && !e.operationRuns() && e.Postgres.Known {
		e.afterStop(0, 0)
		return
	}
	if e.Shutdown != "" && e.doing(Rewind{}) { // a rewind that is cut short may leave the data unusable
		e.order(Cancel{ID: e.Op.ID, Orderly: true})
		return
	}
	e.operate(e.stop(w.Mode, w.HandOff))
}

// demotes is the effect of a rule that begins an unplanned demotion, with that mode of shutdown.
func demotes(mode, why string) func(*effects) {
	return func(e *effects) { e.beginDemotion(DemoteWork{Why: why, Mode: mode}) }
}

// beginStop is beginDemotion for an agent that is shutting down.
func (e *effects) beginStop(code int, text string) {
	claim := e.Boots.Claim
	if e.Demote.Stage != "" && e.Demote.Stage != demoteDone {
		// A demotion is already under way. Continue with that.
		e.Demote.Exit, e.Demote.ExitText = code, text
		return
	}
	if e.Shutdown != "" && e.mayLeaveServer(e.from) {
		e.Demote = DemoteWork{Stage: demoteDone, StageAt: e.Now, Why: "maintenance mode is on", Leave: true, Exit: code, ExitText: text}
		return
	}
	leadsAsPrimary := e.holdsLock() && e.primaryUp()
	leadsAsStandby := e.isStandbyLeader() && e.standbyUp()
	byOperator := e.Shutdown != "" && e.Shutdown != events.ByChangeover
	w := DemoteWork{Why: "the agent is shutting down", Mode: "fast", HandOff: leadsAsPrimary || leadsAsStandby, Exit: code, ExitText: text}
	w.Planned = w.HandOff && e.primaryUp() && byOperator
	e.beginDemotion(w)
	if claim != 0 && !e.view().Initialize.SystemID.Valid() && dataDirEmpty(e.State) {
		e.order(ClearInitialize{Version: claim})
	}
}

func (e *effects) outcomeDemotion(ev events.ActionFinished) {
	if e.Phase != Demoting && e.Phase != Stopping {
		e.outcomeElsewhere(ev)
		return
	}
	done := ev.Class == events.Done
	switch ev.Action {
	case Stop{}.Kind():
		switch {
		case e.Demote.Stage != demoteStop: // the key is already being handed over or released
		case done:
			// A server that was stopped right after its promotion may never have been observed as a primary.
			_, tl := e.pg().Data.End()
			if ev.Result.EndLSN != 0 {
				e.Postgres.Led = max(e.Postgres.Led, tl)
			}
			e.afterStop(ev.Result.EndLSN, ev.Result.CheckpointLSN)
		default:
			e.Demote.Kills++
			e.Demote.RetryAt = e.Now.Add(min(50*time.Millisecond<<min(e.Demote.Kills, 5), time.Second))
		}
	case AskPosition{}.Kind():
		if e.Demote.Stage != demoteAsk {
			return
		}
		e.Demote.heard(e.Demote.To, ev.Result.Position)
		if done {
			e.Demote.Stage, e.Demote.StageAt = demoteMove, e.Now
		} else {
			e.Demote.Failed = append(append([]events.NodeName(nil), e.Demote.Failed...), e.Demote.To)
			e.Demote.To = ""
		}
	case HandOver{}.Kind():
		if e.Demote.Stage == demoteMove {
			e.outcomeHandOver(ev)
		} else {
			e.outcomeLeaseMove(ev) // began before the demotion
		}
	case ReleaseLeader{}.Kind():
		if done || ev.Class == events.Refused || e.Demote.Stage == demotePublish {
			word := e.Demote.Stage != demotePublish && !done && e.finalPosition() != nil
			e.lockReleased(ev)
			if word {
				e.Demote.Stage = demotePublish
			}
		}
	}
}

// outcomeElsewhere handles the release of the key, or a stop of the server, outside of a demotion.
func (e *effects) outcomeElsewhere(ev events.ActionFinished) {
	done := ev.Class == events.Done
	switch ev.Action {
	case HandOver{}.Kind():
		e.outcomeLeaseMove(ev)
	case ReleaseLeader{}.Kind():
		if done || ev.Class == events.Refused { // an attempt whose answer was lost may have released it
			e.lockReleased(ev)
		}
	case Stop{}.Kind():
		if e.Phase == Restarting {
			e.Restart.Stage = map[bool]RestartStage{true: restartStart, false: restartStopFailed}[done]
		}
		if e.Phase == Relaying {
			e.outcomeRelay(ev)
		}
		e.Rejoin.explain(ev.Why)
	}
}

func (e *effects) outcomeHandOver(ev events.ActionFinished) {
	switch ev.Class {
	case events.Done:
		e.lockReleased(ev)
	case events.Refused:
		// The candidate's lease is gone, or the key is no longer this member's. The next read shows which.
		e.Demote.Failed = append(append([]events.NodeName(nil), e.Demote.Failed...), e.Demote.To)
		e.Demote.Stage, e.Demote.StageAt = demoteVerify, e.Now
	default:
		// It may have happened. PostgreSQL stays down until the store has been read (S15).
		e.Demote.Stage, e.Demote.StageAt = demoteVerify, e.Now
	}
}

// lockReleased records that the leader key is no longer this member's, and that older views are stale.
func (e *effects) lockReleased(ev events.ActionFinished) {
	e.Lease.Leads = false
	e.Holder.reset()
	if ev.Class == events.Done {
		e.Store.Given = 0
	}
	e.discardViewsBefore(ev.Result.Revision)
	e.Demote.Stage, e.Demote.StageAt = demoteDone, e.Now
	e.readStore()
}

// demotingRules carry a demotion out. The phase Rejoining decides what comes next.
func demotingRules() []rule {
	return append(append([]rule{shutdownRule()}, giveUpRules()...), rule{
		id: "demoted", trigger: Demoted,
		when: func(s *State) (bool, string) {
			if s.Demote.Keep && s.holdsLock() {
				return true, "PostgreSQL is down, and the leader lock is kept"
			}
			return true, "PostgreSQL is down, and this member no longer holds the leader lock"
		},
		do: func(e *effects) {
			e.Demote = DemoteWork{Stage: demoteDone, Why: e.Demote.Why}
			e.Sync.endClaim()
		},
		status: says("demoted self"),
	})
}

// giveUpRules are the stages of a demotion, in order.
func giveUpRules() []rule {
	return []rule{
		{
			id: "stopping-postgres", when: func(s *State) (bool, string) {
				if s.Demote.Stage != demoteStop {
					return false, "the stop is over"
				}
				return true, "stopping PostgreSQL: " + s.Demote.Why
			},
			do:     func(e *effects) { e.keepStopping() },
			status: func(s *State) string { return "Demoting self (" + s.Demote.Mode + ")" },
		},
		{
			id: "running-again", when: func(s *State) (bool, string) {
				switch {
				case s.Demote.Leave:
					return false, "PostgreSQL is left as it is"
				case !s.pg().Running || s.operationRuns():
					return false, "PostgreSQL is down"
				case s.Demote.Stage == demoteDone && s.Phase != Stopping:
					return false, "the leader lock is no longer held" // the phase Rejoining stops a rogue
				}
				return true, "PostgreSQL was started from outside; stopping it again before the leader lock is released"
			},
			do: func(e *effects) {
				e.Demote.Stage, e.Demote.StageAt, e.Demote.Mode = demoteStop, e.Now, "fast"
				e.operate(e.stop("fast", false))
			},
			status: func(s *State) string { return "Demoting self (" + s.Demote.Mode + ")" },
		},
		{
			// The store may have lost its keys while this leader was stopping. Without its final LSN, the others would wait for
			// this member no longer than for a dead one.
			id: "leaving-word", when: func(s *State) (bool, string) {
				return reasonFor(s.Demote.Stage == demotePublish, "the leader lock was already gone; publishing the final LSN",
					"there is no final LSN to publish")
			},
			do: func(e *effects) {
				switch {
				case e.Phase == Demoting && e.Store.DownSince != 0:
					e.Demote.Stage = demoteDone // PostgreSQL is to serve reads again, whatever becomes of the store
				case e.Store.Read <= e.Demote.StageAt:
					e.readStore()
				case e.lockFree() && e.view().Status.Version == 0:
					e.once(ReleaseLeader{Optime: e.Demote.End, Final: e.finalPosition(), Forgotten: true})
				default:
					e.Demote.Stage = demoteDone // another member has led since
				}
			},
		},
		{
			id: "lease-over", when: func(s *State) (bool, string) {
				switch {
				case s.Demote.Stage == demoteDone:
					return false, "the leader lock is no longer held"
				case !s.holdsLock():
					return true, "this member no longer holds the leader lock"
				case s.Now < s.leaseDeadline():
					return false, "the lease is still valid"
				default:
					return true, "the lease expired before the leader lock was handed over"
				}
			},
			do: func(e *effects) {
				e.Demote.Stage = demoteDone
				e.loseLock(events.LossExpired)
				e.order(ObservePostgres{})
			},
		},
		{
			id: "nobody-has-it-all", when: func(s *State) (bool, string) {
				switch {
				case s.Demote.Stage != demoteAsk:
					return false, "no candidate is to be asked"
				case s.InFlight(AskPosition{}):
					return false, "a candidate is being asked"
				case s.candidateLeft() != "":
					return false, "a candidate is left to be asked"
				default:
					return true, s.expectedLoss()
				}
			},
			do: func(e *effects) {
				if e.patroniMayRace() {
					e.Demote.Stage, e.Demote.Expire = demoteDone, true
					return
				}
				e.release()
			},
		},
		{
			id: "asking-candidate", when: func(s *State) (bool, string) {
				if s.Demote.Stage != demoteAsk {
					return false, "no candidate is to be asked"
				}
				return true, fmt.Sprintf("asking the candidates whether they have all WAL up to %s", s.Demote.End)
			},
			do: func(e *effects) { e.askCandidate() },
		},
		{
			id: "moving-key", when: func(s *State) (bool, string) {
				return reasonFor(s.Demote.Stage == demoteMove, "hand-over to "+orNone(string(s.Demote.To)), "no hand-over is under way")
			},
			do: func(e *effects) { e.moveKey() },
		},
		{
			id: "verifying", when: func(s *State) (bool, string) {
				return reasonFor(s.Demote.Stage == demoteVerify, "checking whether the leader lock was handed over",
					"no hand-over has an unknown outcome")
			},
			do: func(e *effects) {
				switch {
				case e.Store.Read <= e.Demote.StageAt:
					e.readStore()
				case e.leader().Name == e.Self:
					e.release()
				default:
					e.Demote.Stage = demoteDone
					e.loseLock(events.LossTaken)
				}
			},
		},
		{
			id: "last-processes", when: func(s *State) (bool, string) {
				releases := s.Demote.Stage == demoteRelease && s.stopAllowsRelease()
				return reasonFor(s.doing(Stop{}) && !releases, "the last processes of PostgreSQL are ending", "no stop is under way")
			},
		},
		unclaimRule(),
		{
			id: "releasing", when: func(s *State) (bool, string) {
				return reasonFor(s.Demote.Stage == demoteRelease, "releasing the leader lock", "the leader lock is not being released now")
			},
			do: func(e *effects) { e.releaseKey(e.Demote.End, e.finalPosition()) },
		},
	}
}

// handoverTargets returns the members to which the leader key can be handed, the best first. Each must have all WAL
// anyway, so synchronous mode only affects the order. A member outside the sync key must be a Regent, unless this is a
// failover: a Patroni races for the key, and synchronous mode would bar it.
func (s *State) handoverTargets() []events.NodeName {
	d := s.Demote
	list := s.handover(d.Standbys).Candidates()
	for _, n := range s.handover(d.Standbys).Able() {
		if m, _ := s.view().Member(n); s.situation().Outsider(n) && (m.HandOff != "" || d.Anyone) {
			list = append(list, n)
		}
	}
	return list
}

// candidateLeft returns the next candidate to ask for its position: the best one that has not failed yet. It is empty
// once stop_wait is over.
func (s *State) candidateLeft() events.NodeName {
	d := s.Demote
	left := dropFailed(s.handoverTargets(), d.Failed)
	switch {
	case s.Now >= d.Until:
		return ""
	case d.To != "" && slices.Contains(left, d.To):
		return d.To
	case d.Asked == "" && len(left) > 0:
		return left[0]
	}
	return ""
}

func (e *effects) askCandidate() {
	if e.InFlight(AskPosition{}) {
		return
	}
	d := &e.Demote
	d.To = e.candidateLeft()
	m, _ := e.view().Member(d.To)
	ask := AskPosition{
		Name: d.To, APIURL: m.APIURL, At: d.End, Timeline: e.Postgres.Led, Timeout: min(d.Until.Sub(e.Now), e.Settings.StopWait/2),
	}
	if m.HandOff == "" {
		// A Patroni reports the timeline of its last loop, which may be stale. It is not handed the key anyway, but races for
		// it.
		ask.Timeline = 0
	}
	e.order(ask)
}

// heard records the flushed position that a standby has reported.
func (w *DemoteWork) heard(name events.NodeName, at events.LSN) {
	if at == 0 {
		return
	}
	w.Standbys = slices.Clone(w.Standbys)
	for i := range w.Standbys {
		if w.Standbys[i].Name == name {
			w.Standbys[i].Flushed = max(w.Standbys[i].Flushed, at)
			return
		}
	}
	w.Standbys = append(w.Standbys, events.StandbyState{Name: name, Flushed: at})
}

// expectedLoss describes what a failover would lose now. It uses the best known position of any standby, which may have
// received more since.
func (s *State) expectedLoss() string {
	var nearest events.NodeName
	var at events.LSN
	for _, m := range s.view().Members {
		has := m.XLogLocation
		for _, st := range s.Demote.Standbys {
			if st.Name == m.Name {
				has = max(has, st.Flushed)
			}
		}
		if m.Name != s.Self && has > at && !s.handover(s.Demote.Standbys).Astray(m) {
			nearest, at = m.Name, has
		}
	}
	fate := "may be lost"
	if s.Demote.Planned {
		fate = "are on this member alone, and the others wait for it"
	}
	text := fmt.Sprintf("no candidate has received all WAL up to %s", s.Demote.End)
	switch {
	case len(s.Demote.Failed) == 0 && len(s.handoverTargets()) == 0 && at == 0:
		return fmt.Sprintf("no member can take over; only this member has the WAL up to %s", s.Demote.End)
	case at == 0:
		return text + ", and no standby's position is known"
	case at >= s.Demote.End:
		return fmt.Sprintf("%s in time; %s has it by now", text, nearest)
	default:
		return fmt.Sprintf("%s; the closest known is %s at %s: %d bytes of WAL %s", text, nearest, at, s.Demote.End-at, fate)
	}
}

// stopAllowsRelease reports whether the server has stopped far enough for the leader key to go (S1). After the shutdown checkpoint
// that is so once a candidate has all WAL, because the archiver may stay for as long as its command hangs. Until then the
// walsenders are still needed, and a race would end their streams.
func (s *State) stopAllowsRelease() bool {
	candidateHasAll := s.Demote.Shut && s.Demote.To != ""
	return !s.doing(Stop{}) || s.Demote.Killed || candidateHasAll
}

// release releases the leader key without naming a successor. If the stop doesn't allow that yet, a rule orders it later.
func (e *effects) release() {
	e.Demote.Stage, e.Demote.StageAt = demoteRelease, e.Now
	if e.stopAllowsRelease() {
		e.releaseKey(e.Demote.End, e.finalPosition())
	}
}

// moveKey hands the leader key to the candidate's lease. A Patroni can't take it that way, so for a Patroni the key is
// released instead (S15), which takes longer.
func (e *effects) moveKey() {
	m, ok := e.view().Member(e.Demote.To)
	if !ok || m.HandOff == "" {
		e.release()
		return
	}
	e.orderRelease(HandOver{
		To: m.Name, ToLease: m.HandOff, Lease: e.Lease.ID, Version: e.keyVersion(), Optime: e.Demote.End, Config: e.view().Config.Stored(),
	})
}

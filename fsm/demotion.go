package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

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
		e.yield(w.Why)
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
	// After a planned stop no timeout lets a member lead that may lack commits (S34). So only an operator's stop of a working
	// primary counts as one.
	byOperator := e.Shutdown != "" && e.Shutdown != events.ByChangeover
	w := DemoteWork{Why: "the agent is shutting down", Mode: "fast", HandOff: leadsAsPrimary || leadsAsStandby, Exit: code, ExitText: text}
	w.Planned = w.HandOff && e.primaryUp() && byOperator
	e.beginDemotion(w)
	if claim != 0 && !e.view().Initialize.SystemID.Valid() && dataDirEmpty(e.State) {
		e.order(ClearInitialize{Version: claim})
	}
}

func (e *effects) outcomeDemotion(ev events.ActionFinished) {
	if !e.stepsDown() {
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
				e.Postgres.ledOn(max(e.Postgres.Led, tl))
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
			e.enterDemoteStage(demoteMove)
		} else {
			e.Demote.candidateFailed()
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
			// A refused release has not published the final LSN. Without that, a standby that lacks WAL could lead.
			mustPublish := e.Demote.Stage != demotePublish && !done && e.finalPosition() != nil
			e.lockReleased(ev)
			if mustPublish {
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
			e.Restart.stopEnded(done)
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
		e.Demote.candidateFailed()
		e.enterDemoteStage(demoteVerify)
	default:
		// It may have happened. PostgreSQL stays down until the store has been read (S15).
		e.enterDemoteStage(demoteVerify)
	}
}

func (e *effects) askCandidate() {
	if e.InFlight(AskPosition{}) {
		return
	}
	d := &e.Demote
	d.To = e.candidateLeft()
	m := e.memberKey(d.To)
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

// release releases the leader key without naming a successor. If the stop doesn't allow that yet, a rule orders it later.
func (e *effects) release() {
	e.enterDemoteStage(demoteRelease)
	if e.stopAllowsRelease() {
		e.releaseKey(e.Demote.End, e.finalPosition())
	}
}

// DemoteWork is the progress of a demotion.
type DemoteWork struct {
	Stage   DemoteStage    `json:"stage,omitempty"`
	StageAt events.Instant `json:"stage_at,omitempty"`
	Why     string         `json:"why,omitempty"`
	Mode    string         `json:"mode,omitempty"`
	HandOff bool           `json:"hand_off,omitempty"` // try to hand the leader key to a candidate
	// Offer asks for a brief attempt at a hand-over after an unplanned stop. That is possible only if the lease outlives the stop.
	Offer bool `json:"offer,omitempty"`
	// Keep is set if the leader key is not released: this member becomes the standby leader, or waits to learn whether it
	// was replaced.
	Keep bool `json:"keep,omitempty"`
	// CutOff is set if another member may be the primary by now. Callbacks then release the virtual IP before the shutdown
	// is complete.
	CutOff bool `json:"cut_off,omitempty"`
	// Relayed is the last known WAL position of a standby leader that steps down. Its successor must have that much, and gets the
	// rest from the remote.
	Relayed events.LSN `json:"relayed,omitempty"`
	// Planned is set if an operator stops a working primary, so that nothing may be lost (S34). Written is its last known
	// position before the stop. Open is set if the real end of the WAL could not be found, so that End is only Written.
	Planned bool       `json:"planned,omitempty"`
	Written events.LSN `json:"written,omitempty"`
	Open    bool       `json:"open,omitempty"`
	// Killed is set if the server's remaining processes have been killed, and hang in the kernel (S1).
	Killed bool `json:"killed,omitempty"`
	// Shut is set once the server has written its shutdown checkpoint. Its last processes may still run.
	Shut  bool            `json:"shut,omitempty"`
	To    events.NodeName `json:"to,omitempty"`    // the candidate asked for, or chosen
	Asked events.NodeName `json:"asked,omitempty"` // by an operator
	// Site is the one that an operator asked for, in place of a candidate.
	Site events.Site `json:"site,omitempty"`
	// Anyone is set for a failover, whose candidate need not be a synchronous standby.
	Anyone bool       `json:"anyone,omitempty"`
	End    events.LSN `json:"end,omitempty"`
	// Checkpoint is where the last WAL begins that holds no client's data, such as the shutdown checkpoint. It is 0 if that isn't
	// known.
	Checkpoint events.LSN        `json:"checkpoint,omitempty"`
	Until      events.Instant    `json:"until,omitempty"`  // of waiting for the candidate
	Failed     []events.NodeName `json:"failed,omitempty"` // candidates that did not answer
	// Standbys are those that were connected before the stop. They are the ones to ask.
	Standbys []events.StandbyState `json:"standbys,omitempty"`
	// Leave is set if the agent exits, and leaves PostgreSQL and the lease as they are.
	Leave bool `json:"leave,omitempty"`
	// Expire is set if the leader key is left to expire, because a Patroni would take a free one at once.
	Expire   bool           `json:"expire,omitempty"`
	Kills    int            `json:"kills,omitempty"`    // stops that failed
	RetryAt  events.Instant `json:"retry_at,omitempty"` // of the next stop after one that failed
	Exit     int            `json:"exit,omitempty"`     // exit code of the agent, when it is ending
	ExitText string         `json:"exit_text,omitempty"`
}

// stopAdvanced notes a stop's progress. A server whose last processes are killed is as good as down (S1).
func (e *effects) stopAdvanced(ev events.StopAdvanced) {
	if !e.doing(Stop{}) || e.Op.ID != ev.ID {
		return
	}
	if !ev.Killed {
		e.Postgres.Advanced = e.Now
		return
	}
	if !e.stepsDown() {
		return
	}
	e.Demote.Killed = true
	if e.Demote.Stage == demoteStop {
		e.Demote.Planned = false // that is a failure, whatever was planned
		e.yield("its processes hang in the kernel")
		e.afterStop(0, 0)
	}
}

// afterStop decides what happens to the leader key once the server is down for good. end is the end of its WAL, or 0 if
// that isn't known.
func (e *effects) afterStop(end, checkpoint events.LSN) {
	d := &e.Demote
	end = max(end, d.Relayed)
	d.StageAt, d.End, d.Checkpoint, d.Open = e.Now, end, checkpoint, false
	switch {
	case !e.holdsLock(), d.Keep && e.Phase == Demoting:
		d.Stage = demoteDone
	case end != 0 && d.HandOff:
		d.Stage, d.Until = demoteAsk, e.askUntil()
	case end != 0 && d.Offer:
		d.Stage, d.Until = demoteAsk, e.Now.Add(min(e.Settings.StopWait, offerWait))
	case d.Planned:
		d.Stage, d.End, d.Open = demoteRelease, d.Written, true
	default:
		d.Stage = demoteRelease
	}
}

// cleanShutdown begins the search for a successor as soon as the shutdown checkpoint is written. The last processes,
// such as the archiver, may take longer.
func (e *effects) cleanShutdown(ev events.CleanShutdown) {
	ofThisStop := e.doing(Stop{}) && e.Op.ID == ev.ID
	if e.stepsDown() && e.Demote.Stage == demoteStop && ofThisStop {
		e.Demote.Shut = true
		e.afterStop(ev.End, ev.Checkpoint)
	}
}

// keepStopping repeats and escalates the stop of a demotion until the server is down.
func (e *effects) keepStopping() {
	switch d := &e.Demote; {
	case e.Stall.Cause == events.StallVolume && e.Stall.Failed && d.Mode != "kill":
		d.Mode = "kill" // no shutdown checkpoint will be written
		e.operate(e.stop(d.Mode, false))
	case e.operationRuns():
	case !e.pg().Running:
		e.afterStop(0, 0)
	case e.Now < d.RetryAt:
	case d.Kills < 2:
		e.operate(e.stop(d.Mode, false))
	default:
		e.operate(Stop{Mode: "kill"})
	}
}

func (s *State) enterDemoteStage(stage DemoteStage) { s.Demote.Stage, s.Demote.StageAt = stage, s.Now }

// finish skips the stages that are left.
func (w *DemoteWork) finish() { w.Stage = demoteDone }

func (w *DemoteWork) leaveLockToExpire() { w.Stage, w.Expire = demoteDone, true }

// limitWait sets the end of the current stage, unless it has one.
func (w *DemoteWork) limitWait(until events.Instant) { w.Until = cmp.Or(w.Until, until) }

func (w *DemoteWork) candidateFailed() { w.Failed = append(slices.Clone(w.Failed), w.To) }

// stopAgain goes back to the first stage, because somebody has started the server.
func (e *effects) stopAgain() {
	e.enterDemoteStage(demoteStop)
	e.Demote.Mode = "fast"
	e.operate(e.stop("fast", false))
}

// endDemotion forgets all of the demotion but its cause.
func (e *effects) endDemotion() {
	e.Demote = DemoteWork{Stage: demoteDone, Why: e.Demote.Why}
	e.Sync.endClaim()
}

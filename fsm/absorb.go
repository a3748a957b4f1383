package fsm

import (
	"github.com/pgregent/regent/events"
)

// absorb applies one event to the state. It decides nothing.
func absorb(e *effects) {
	switch ev := e.entry.Event.(type) {
	case events.AgentStarted:
		absorbStart(e.State, ev)
		e.Memory.readCache(ev.Cache)
	case events.Tick, events.TimerFired, events.Reconsider:
		// These events only advance the time, which Step has done.
	case events.TimeJumped:
		absorbJump(e)
	case events.JournalDegraded:
		e.Journal = ev.Why
	case events.ShutdownRequested:
		if e.Shutdown == "" {
			e.ShutdownAt = e.Now
		}
		e.Shutdown = ev.By
	case events.ClusterObserved:
		absorbCluster(e, ev)
	case events.DCSUnavailable:
		e.storeFailed(ev.Why)
	case events.DCSRestored:
		e.storeReturned()
	case events.DCSReplaced:
		e.noticeReplacement()
	case events.LeaseAcquired, events.LeaseRenewed, events.RenewalFailed, events.LeaseLost:
		absorbLease(e)
	case events.PostgresObserved, events.PostgresUp, events.PostgresDown, events.UnexpectedPrimary,
		events.CleanShutdown, events.StopAdvanced, events.StallChanged, events.WalReceiverEnded, events.SyncLost:
		absorbPostgres(e)
	case events.KeeperLost, events.KeeperFound, events.FenceBegun:
		absorbKeeper(e)
	case events.PrimaryStartTimeout:
		e.Revive.setTimedOut(e.Phase == Reviving && e.Now >= e.Revive.Deadline)
	case events.PeerObserved:
		absorbPeer(e, ev)
	case events.PulseChanged:
		e.absorbHeartbeat(ev)
	case events.FailsafeAsked:
		e.absorbAsked(ev)
		e.notePrimarySlots(ev)
	case events.FailsafeAnswered:
		e.noteStandbyPosition(ev)
		e.absorbAnswer(ev)
	case events.SwitchoverRequested, events.FailoverRequested, events.RestartRequested,
		events.RestartWithdrawn, events.ReinitRequested, events.RemovalRequested:
		absorbRequest(e)
	case events.OutageMeasured:
		e.absorbOutage(ev)
	case events.LeaderRequestRefused: // it only has to be in the journal
	case events.PauseChanged:
		set := e.Settings
		set.Pause, set.ConfigVersion = ev.Paused, max(set.ConfigVersion, ev.Revision)
		e.applySettings(set)
	case events.ConfigChanged:
		e.absorbConfig(ev)
	case events.ActionFinished:
		absorbOutcome(e, ev)
	default:
		e.countDefect() // an event kind that is not handled; Survey reports it
	}
	e.expireTimer()
}

func absorbPeer(e *effects, ev events.PeerObserved) {
	ev.Peer = e.withTimeline(e.withoutCopies(e.withinCluster(ev.Peer)))
	if ev.ID == e.Race.Probe && !ev.ID.Zero() {
		e.Race.addAnswer(ev.Peer)
	}
	e.absorbLockAnswer(ev)
	e.absorbResumeAnswer(ev)
}

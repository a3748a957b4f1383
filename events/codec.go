package events

import (
	"encoding/json"
	"fmt"
)

// SchemaVersion of the event encoding. A field may be added without raising it;
// a change of meaning raises it, and the decoder keeps reading the old form.
const SchemaVersion = 1

// The kinds, one per event type, under the event's own name.
const (
	KindAgentStarted         Kind = "AgentStarted"
	KindTick                 Kind = "Tick"
	KindTimerFired           Kind = "TimerFired"
	KindReconsider           Kind = "Reconsider"
	KindTimeJumped           Kind = "TimeJumped"
	KindJournalDegraded      Kind = "JournalDegraded"
	KindShutdownRequested    Kind = "ShutdownRequested"
	KindClusterObserved      Kind = "ClusterObserved"
	KindDCSUnavailable       Kind = "DCSUnavailable"
	KindDCSRestored          Kind = "DCSRestored"
	KindDCSReplaced          Kind = "DCSReplaced"
	KindLeaseAcquired        Kind = "LeaseAcquired"
	KindLeaseRenewed         Kind = "LeaseRenewed"
	KindRenewalFailed        Kind = "RenewalFailed"
	KindLeaseLost            Kind = "LeaseLost"
	KindPostgresObserved     Kind = "PostgresObserved"
	KindPostgresUp           Kind = "PostgresUp"
	KindPostgresDown         Kind = "PostgresDown"
	KindPrimaryStartTimeout  Kind = "PrimaryStartTimeout"
	KindFenceBegun           Kind = "FenceBegun"
	KindKeeperLost           Kind = "KeeperLost"
	KindKeeperFound          Kind = "KeeperFound"
	KindUnexpectedPrimary    Kind = "UnexpectedPrimary"
	KindCleanShutdown        Kind = "CleanShutdown"
	KindStopAdvanced         Kind = "StopAdvanced"
	KindStallChanged         Kind = "StallChanged"
	KindWalReceiverEnded     Kind = "WalReceiverEnded"
	KindSyncLost             Kind = "SyncLost"
	KindPulseChanged         Kind = "PulseChanged"
	KindPeerObserved         Kind = "PeerObserved"
	KindFailsafeAsked        Kind = "FailsafeAsked"
	KindFailsafeAnswered     Kind = "FailsafeAnswered"
	KindSwitchoverRequested  Kind = "SwitchoverRequested"
	KindFailoverRequested    Kind = "FailoverRequested"
	KindRestartRequested     Kind = "RestartRequested"
	KindRemovalRequested     Kind = "RemovalRequested"
	KindRestartWithdrawn     Kind = "RestartWithdrawn"
	KindLeaderRequestRefused Kind = "LeaderRequestRefused"
	KindOutageMeasured       Kind = "OutageMeasured"
	KindReinitRequested      Kind = "ReinitRequested"
	KindPauseChanged         Kind = "PauseChanged"
	KindConfigChanged        Kind = "ConfigChanged"
	KindActionFinished       Kind = "ActionFinished"
)

// codecs has a row for every type of event.
var codecs = []codec{
	{KindAgentStarted, decode[AgentStarted]},
	{KindTick, decode[Tick]},
	{KindTimerFired, decode[TimerFired]},
	{KindReconsider, decode[Reconsider]},
	{KindTimeJumped, decode[TimeJumped]},
	{KindJournalDegraded, decode[JournalDegraded]},
	{KindShutdownRequested, decode[ShutdownRequested]},
	{KindClusterObserved, decode[ClusterObserved]},
	{KindDCSUnavailable, decode[DCSUnavailable]},
	{KindDCSRestored, decode[DCSRestored]},
	{KindDCSReplaced, decode[DCSReplaced]},
	{KindLeaseAcquired, decode[LeaseAcquired]},
	{KindLeaseRenewed, decode[LeaseRenewed]},
	{KindRenewalFailed, decode[RenewalFailed]},
	{KindLeaseLost, decode[LeaseLost]},
	{KindPostgresObserved, decode[PostgresObserved]},
	{KindPostgresUp, decode[PostgresUp]},
	{KindPostgresDown, decode[PostgresDown]},
	{KindPrimaryStartTimeout, decode[PrimaryStartTimeout]},
	{KindFenceBegun, decode[FenceBegun]},
	{KindKeeperLost, decode[KeeperLost]},
	{KindKeeperFound, decode[KeeperFound]},
	{KindUnexpectedPrimary, decode[UnexpectedPrimary]},
	{KindCleanShutdown, decode[CleanShutdown]},
	{KindStopAdvanced, decode[StopAdvanced]},
	{KindStallChanged, decode[StallChanged]},
	{KindWalReceiverEnded, decode[WalReceiverEnded]},
	{KindSyncLost, decode[SyncLost]},
	{KindPulseChanged, decode[PulseChanged]},
	{KindPeerObserved, decode[PeerObserved]},
	{KindFailsafeAsked, decode[FailsafeAsked]},
	{KindFailsafeAnswered, decode[FailsafeAnswered]},
	{KindSwitchoverRequested, decode[SwitchoverRequested]},
	{KindFailoverRequested, decode[FailoverRequested]},
	{KindRestartRequested, decode[RestartRequested]},
	{KindRestartWithdrawn, decode[RestartWithdrawn]},
	{KindRemovalRequested, decode[RemovalRequested]},
	{KindLeaderRequestRefused, decode[LeaderRequestRefused]},
	{KindOutageMeasured, decode[OutageMeasured]},
	{KindReinitRequested, decode[ReinitRequested]},
	{KindPauseChanged, decode[PauseChanged]},
	{KindConfigChanged, decode[ConfigChanged]},
	{KindActionFinished, decode[ActionFinished]},
}

type codec struct {
	kind   Kind
	decode func([]byte) (Event, error)
}

// Kinds lists every kind of event in the order of their declaration.
func Kinds() []Kind {
	kinds := make([]Kind, len(codecs))
	for i, c := range codecs {
		kinds[i] = c.kind
	}
	return kinds
}

// Kind implements Event.
func (AgentStarted) Kind() Kind { return KindAgentStarted }

// Kind implements Event.
func (Tick) Kind() Kind { return KindTick }

// Kind implements Event.
func (TimerFired) Kind() Kind { return KindTimerFired }

// Kind implements Event.
func (Reconsider) Kind() Kind { return KindReconsider }

// Kind implements Event.
func (TimeJumped) Kind() Kind { return KindTimeJumped }

// Kind implements Event.
func (JournalDegraded) Kind() Kind { return KindJournalDegraded }

// Kind implements Event.
func (ShutdownRequested) Kind() Kind { return KindShutdownRequested }

// Kind implements Event.
func (ClusterObserved) Kind() Kind { return KindClusterObserved }

// Kind implements Event.
func (DCSUnavailable) Kind() Kind { return KindDCSUnavailable }

// Kind implements Event.
func (DCSRestored) Kind() Kind { return KindDCSRestored }

// Kind implements Event.
func (DCSReplaced) Kind() Kind { return KindDCSReplaced }

// Kind implements Event.
func (LeaseAcquired) Kind() Kind { return KindLeaseAcquired }

// Kind implements Event.
func (LeaseRenewed) Kind() Kind { return KindLeaseRenewed }

// Kind implements Event.
func (RenewalFailed) Kind() Kind { return KindRenewalFailed }

// Kind implements Event.
func (LeaseLost) Kind() Kind { return KindLeaseLost }

// Kind implements Event.
func (PostgresObserved) Kind() Kind { return KindPostgresObserved }

// Kind implements Event.
func (PostgresUp) Kind() Kind { return KindPostgresUp }

// Kind implements Event.
func (PostgresDown) Kind() Kind { return KindPostgresDown }

// Kind implements Event.
func (PrimaryStartTimeout) Kind() Kind { return KindPrimaryStartTimeout }

// Kind implements Event.
func (FenceBegun) Kind() Kind { return KindFenceBegun }

// Kind implements Event.
func (KeeperLost) Kind() Kind { return KindKeeperLost }

// Kind implements Event.
func (KeeperFound) Kind() Kind { return KindKeeperFound }

// Kind implements Event.
func (UnexpectedPrimary) Kind() Kind { return KindUnexpectedPrimary }

// Kind implements Event.
func (CleanShutdown) Kind() Kind { return KindCleanShutdown }

// Kind implements Event.
func (WalReceiverEnded) Kind() Kind { return KindWalReceiverEnded }

// Kind implements Event.
func (SyncLost) Kind() Kind { return KindSyncLost }

// Kind implements Event.
func (StopAdvanced) Kind() Kind { return KindStopAdvanced }

// Kind implements Event.
func (StallChanged) Kind() Kind { return KindStallChanged }

// Kind implements Event.
func (PulseChanged) Kind() Kind { return KindPulseChanged }

// Kind implements Event.
func (PeerObserved) Kind() Kind { return KindPeerObserved }

// Kind implements Event.
func (FailsafeAsked) Kind() Kind { return KindFailsafeAsked }

// Kind implements Event.
func (FailsafeAnswered) Kind() Kind { return KindFailsafeAnswered }

// Kind implements Event.
func (SwitchoverRequested) Kind() Kind { return KindSwitchoverRequested }

// Kind implements Event.
func (FailoverRequested) Kind() Kind { return KindFailoverRequested }

// Kind implements Event.
func (RestartRequested) Kind() Kind { return KindRestartRequested }

// Kind implements Event.
func (RestartWithdrawn) Kind() Kind { return KindRestartWithdrawn }

// Kind implements Event.
func (RemovalRequested) Kind() Kind { return KindRemovalRequested }

// Kind implements Event.
func (LeaderRequestRefused) Kind() Kind { return KindLeaderRequestRefused }

// Kind implements Event.
func (OutageMeasured) Kind() Kind { return KindOutageMeasured }

// Kind implements Event.
func (ReinitRequested) Kind() Kind { return KindReinitRequested }

// Kind implements Event.
func (PauseChanged) Kind() Kind { return KindPauseChanged }

// Kind implements Event.
func (ConfigChanged) Kind() Kind { return KindConfigChanged }

// Kind implements Event.
func (ActionFinished) Kind() Kind { return KindActionFinished }

func (AgentStarted) sealed()         {}
func (Tick) sealed()                 {}
func (TimerFired) sealed()           {}
func (Reconsider) sealed()           {}
func (TimeJumped) sealed()           {}
func (JournalDegraded) sealed()      {}
func (ShutdownRequested) sealed()    {}
func (ClusterObserved) sealed()      {}
func (DCSUnavailable) sealed()       {}
func (DCSRestored) sealed()          {}
func (DCSReplaced) sealed()          {}
func (LeaseAcquired) sealed()        {}
func (LeaseRenewed) sealed()         {}
func (RenewalFailed) sealed()        {}
func (LeaseLost) sealed()            {}
func (PostgresObserved) sealed()     {}
func (PostgresUp) sealed()           {}
func (PostgresDown) sealed()         {}
func (PrimaryStartTimeout) sealed()  {}
func (FenceBegun) sealed()           {}
func (KeeperLost) sealed()           {}
func (KeeperFound) sealed()          {}
func (UnexpectedPrimary) sealed()    {}
func (CleanShutdown) sealed()        {}
func (WalReceiverEnded) sealed()     {}
func (PulseChanged) sealed()         {}
func (StopAdvanced) sealed()         {}
func (StallChanged) sealed()         {}
func (SyncLost) sealed()             {}
func (PeerObserved) sealed()         {}
func (FailsafeAsked) sealed()        {}
func (FailsafeAnswered) sealed()     {}
func (SwitchoverRequested) sealed()  {}
func (FailoverRequested) sealed()    {}
func (RestartRequested) sealed()     {}
func (RemovalRequested) sealed()     {}
func (RestartWithdrawn) sealed()     {}
func (LeaderRequestRefused) sealed() {}
func (OutageMeasured) sealed()       {}
func (ReinitRequested) sealed()      {}
func (PauseChanged) sealed()         {}
func (ConfigChanged) sealed()        {}
func (ActionFinished) sealed()       {}

// Marshal encodes the event's content; its kind is stored beside it.
func Marshal(e Event) ([]byte, error) {
	b, err := json.Marshal(e)
	if err != nil {
		return nil, fmt.Errorf("encode event %s: %w", e.Kind(), err)
	}
	return b, nil
}

// Unmarshal decodes an event of the given kind. Fields it doesn't know are
// ignored, so that an older binary can read a newer journal's known events.
func Unmarshal(k Kind, b []byte) (Event, error) {
	for _, c := range codecs {
		if c.kind == k {
			return c.decode(b)
		}
	}
	return nil, fmt.Errorf("decode event: unknown kind %q", k)
}

func decode[E Event](b []byte) (Event, error) {
	var e E
	if err := json.Unmarshal(b, &e); err != nil {
		return nil, fmt.Errorf("decode event %s: %w", e.Kind(), err)
	}
	return e, nil
}

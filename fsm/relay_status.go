package fsm

import (
	"cmp"
	"fmt"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// This file has what a standby leader tells operators, scripts and the rest of the agent about following its remote.

// whyCannotFollowRemote says why the standby leader's data will not follow the remote without an operator; empty: it may.
func (s *State) whyCannotFollowRemote() string {
	v, w := s.remoteVerdict(), s.Relay
	noOtherSource := !s.Settings.Archive && !s.Postgres.Lasts
	switch {
	case s.inStandbyCluster() && s.remote() == nil && s.pg().PinnedTo != 0:
		return fmt.Sprintf("the archive's latest timeline has diverged from the local timeline %d", s.pg().PinnedTo)
	case !s.relayCompared() || s.relayRewinds():
		return ""
	case v == events.VerdictRewind || v == events.VerdictClone:
		return "the local history has diverged from the remote's, and can't be rewound now: " + w.Why
	case w.Foreign:
		return "the remote can't be followed now: " + w.Why
	case v == events.VerdictFollow && w.Gone && noOtherSource:
		return "the WAL that this cluster needs is gone from the remote"
	default:
		return ""
	}
}

// relayCompared reports whether a comparison with the current remote has ended, with or without a verdict.
func (s *State) relayCompared() bool {
	up := s.relaySource()
	ended := s.Relay.Verdict != "" || s.Relay.Judgements > 0
	return up != nil && up.Addr() == s.Relay.Of && ended
}

// RelaysSoundly reports whether this member is the standby leader, and may archive the WAL that it wrote as a primary (S41).
func (s *State) RelaysSoundly() bool {
	if s.Phase != Relaying || !s.inStandbyCluster() {
		return false
	}
	if s.relaySource() == nil { // there is only an archive, and no history to compare with
		return s.whyCannotFollowRemote() == ""
	}
	return s.relayCompared() && !s.Relay.Diverged
}

func (s *State) relayProgress() events.Relay {
	switch {
	case !s.isStandbyLeader() || !s.ReadOnly():
		return ""
	case s.Phase == Relaying && !s.Relay.Reinit && s.whyCannotFollowRemote() != "":
		return events.RelayImpossible
	case !s.RelaysSoundly():
		return events.RelayPending
	default:
		return ""
	}
}

// awaitsArchive says why the demotion of a cluster that shares only an archive with the other one is not complete. The
// other cluster is promoted when this one shows a standby leader, and would lack the last commits.
func (s *State) awaitsArchive() string {
	if !s.isStandbyLeader() || !s.inStandbyCluster() || s.remote() != nil {
		return ""
	}
	p := s.pg()
	name, a := s.Self, p.Archive
	for _, m := range s.view().Members {
		if m.Name != s.Self && m.Archive.Last > a.Last {
			name, a = m.Name, m.Archive
		}
	}
	switch _, timeline := p.Data.End(); {
	case !p.Ready && p.Data.WasPrimary():
		return "the former primary is starting as a standby"
	case a.Last == 0 || a.Last < max(timeline, p.Timeline): // the other cluster has been promoted with all WAL
		return ""
	default:
		return fmt.Sprintf("the demotion ends when %s has archived its last WAL: %s", name, cmp.Or(a.Failing, "archiving is under way"))
	}
}

// relayTrouble says what keeps the standby leader from following; empty: nothing that is known.
func (s *State) relayTrouble() string {
	if s.Phase != Relaying {
		return ""
	}
	w := s.Relay
	objection := s.relaySource() != nil && s.remoteVerdict() != events.VerdictFollow && w.Why != ""
	streams := s.pg().Streaming || s.Postgres.Lasts
	switch {
	case s.clusterKindUnknown():
		return s.whyReadOnly()
	case !s.pg().Running && w.Failed != "":
		return "PostgreSQL is down: " + w.Failed
	case w.Reinit || s.relayRewinds():
		return ""
	case s.whyCannotFollowRemote() != "":
		return s.whyCannotFollowRemote()
	case objection && !streams:
		return "the remote can't be followed now: " + w.Why
	default:
		return ""
	}
}

func relayStatus(s *State) string {
	switch trouble := cmp.Or(s.relayTrouble(), s.awaitsArchive()); {
	case s.Relay.Reinit:
		return "reinitialize in progress"
	case s.relayRewinds():
		return "running pg_rewind from the remote"
	case trouble != "":
		return trouble
	case !s.pg().Ready:
		return unresponsiveStatus("starting as a standby leader because i had the session lock")(s)
	case s.storeDown():
		return "DCS is not accessible"
	default:
		return leaderStatus(s)
	}
}

// CheckRemote is succession.CheckRemote, with what the standby leader has found out before the remote fell silent.
func (s *State) CheckRemote(servers []events.RemoteServer) (succession.RemoteEnd, string) {
	diverged := s.relayCompared() && s.Relay.Diverged
	switch {
	case s.Relay.Reinit:
		return succession.RemoteEnd{}, "the standby leader is being reinitialized: wait until `regent list` shows it running"
	case len(servers) == 0 && s.Postgres.Wrote && s.relaySource() != nil:
		return succession.RemoteEnd{}, "this cluster has not followed the remote since its demotion, and can't reach it: " +
			"--ignore-remote accepts the loss of all that was written there"
	case len(servers) == 0 && (diverged || s.whyCannotFollowRemote() != ""):
		return succession.RemoteEnd{}, "this cluster could not follow the remote, and lacks its later commits: --ignore-remote accepts their loss"
	}
	return succession.CheckRemote(servers, s.Postgres.State)
}

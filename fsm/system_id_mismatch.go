package fsm

import (
	"fmt"

	"github.com/pgregent/regent/events"
)

// This file handles a data directory that belongs to another cluster than the one in the store.

// dataOfOtherCluster reports whether the data directory belongs to another cluster than the one in the store.
func (s *State) dataOfOtherCluster() bool {
	mine, theirs := s.pg().Data.SystemID, s.view().Initialize.SystemID
	return mine.Valid() && theirs.Valid() && mine != theirs
}

// withoutFormerData handles a store whose initialize key an operator has deleted to begin with other data, as after pg_upgrade. It
// removes from the view the identities, positions and timelines of the former data. The names in the sync key still bind, because
// the new data may have been made from a member that lacked commits (S64).
func (s *State) withoutFormerData(v events.ClusterView) events.ClusterView {
	if v.Initialize.Version != 0 || !s.pg().Data.SystemID.Valid() || s.remembersData() {
		return v
	}
	v.Sync.Data, v.Status.SyncData, v.History.Lines = nil, nil, nil
	if v.Term.Version != 0 { // otherwise the store was emptied, and the last leader has published its final LSN since
		v.Status.Final = nil
	}
	return v
}

// withinCluster corrects the answer of a peer that has another system identifier. Its positions and terms can't be compared with
// this cluster's, so it counts as a member without data. There are two exceptions.
//
// If the peer has no member key, and the store has this member's cluster, then another cluster's member has taken over its
// address. It counts as unreachable (S69). Otherwise a running primary still counts, because it may be this cluster's, before or
// after pg_upgrade.
func (s *State) withinCluster(p events.Peer) events.Peer {
	mine := s.pg().Data.SystemID
	switch _, listed := s.view().Member(p.Name); {
	case !p.System.Valid() || !mine.Valid() || p.System == mine:
		return p
	case !listed && s.view().Initialize.SystemID == mine:
		return events.Peer{Name: p.Name, Why: "a member of another cluster answers at its address"}
	case p.Primary:
		return p
	}
	return events.Peer{Name: p.Name, Answered: true, NoData: true, AtLeast: true, Why: "its data belongs to another cluster"}
}

// foreignRule ends an agent whose data belongs to another cluster. A primary that accepts writes under the lease is
// left running, because then it is the store's key that is wrong.
func foreignRule() rule {
	text := func(s *State) string {
		return fmt.Sprintf("system ID mismatch, node %s belongs to a different cluster: %s != %s",
			s.Self, s.view().Initialize.SystemID, s.pg().Data.SystemID)
	}
	return rule{
		id: "foreign-cluster", trigger: ForeignCluster,
		when: func(s *State) (bool, string) {
			switch {
			case s.pauseConfirmed() && idlePhase(s.Phase):
				return false, "maintenance mode is on"
			case !s.dataOfOtherCluster():
				return false, "the data directory's system identifier does not conflict with the one in the DCS"
			case s.storeHasOtherCluster() && !s.holdsLock():
				return false, "it is the DCS that has changed its cluster, not the data directory"
			case s.primaryUp() && s.mayActAsLeader() && s.Phase != Joining:
				return false, "the initialize key has another system identifier, but the leader's primary is left running"
			default:
				return true, text(s)
			}
		},
		do: func(e *effects) { e.beginStop(1, text(e.State)) },
	}
}

// displacedIn reports whether the store has another cluster than the remembered one.
func (m *Memory) displacedIn(v events.ClusterView) bool {
	return m.System.Valid() && v.Initialize.SystemID.Valid() && v.Initialize.SystemID != m.System
}

// storeHasOtherCluster reports whether this member has the data of its cluster, and the store has another one in its place. That
// happens if an empty member creates a cluster in a store that was emptied.
func (s *State) storeHasOtherCluster() bool { return s.remembersData() && s.dataOfOtherCluster() }

func (s *State) displacement() string {
	return fmt.Sprintf("system ID mismatch: the DCS has the cluster %s in place of %s, whose data this member has",
		s.view().Initialize.SystemID, s.pg().Data.SystemID)
}

// displacedRule keeps the agent running, and its data away from the other cluster. A primary is left to the rules that
// stop it.
func displacedRule() rule {
	return rule{
		id: "displaced", only: func(s *State) bool { return s.storeHasOtherCluster() && !s.holdsLock() && !s.replacesOtherCluster() },
		when: func(s *State) (bool, string) {
			return reasonFor(!s.primaryUp(), s.displacement()+". If that cluster was created by mistake, stop its agents, empty their "+
				"data directories and run `regent remove`. If the DCS was restored from a backup, keep this data and run "+
				"`regent remove`. Only if this data is obsolete, stop this agent and move its data directory away",
				"the primary must be stopped first")
		},
	}
}

// overtakenRule ends a bootstrap before its server has run, if a member with data has registered or has written its
// cluster back. What the bootstrap has left is replaced by a copy.
func overtakenRule() rule {
	return rule{
		id: "overtaken", trigger: ClusterFound,
		when: func(s *State) (bool, string) {
			i := s.view().Initialize
			early := s.Boots.Stage == bootInitdb || s.Boots.Stage == bootAcquire
			// Once the new server has run, it may have a client's data, and must not be replaced.
			unstarted := early && dataDirEmpty(s) && !s.pg().Running
			noCluster := !i.SystemID.Valid() && s.lockFree()
			if n := s.memberWithData(); unstarted && noCluster && n != "" {
				return true, string(n) + " has registered, and has data"
			}
			return reasonFor(unstarted && i.SystemID.Valid() && i.Version > s.Boots.Claim,
				"the DCS had lost the cluster "+string(i.SystemID)+", and a member with its data has written it back",
				"no other cluster has replaced the claim")
		},
		do: func(e *effects) {
			if e.operationRuns() {
				e.abandon()
			}
			e.Boots.reset()
		},
		status: func(*State) string { return claimFailed },
	}
}

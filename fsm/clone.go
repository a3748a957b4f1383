package fsm

import (
	"fmt"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/topology"
)

// This file decides from where a data directory is copied, and starts the copy.

func (s *State) cloneSourceReady() (bool, string) {
	if !s.otherLeads() {
		return false, "there is no leader"
	}
	if s.mayHaveVoted() {
		return false, "this member has voted for a successor, and must keep its data until the sync key changes"
	}
	if s.cloneSource() == nil {
		return false, "leader " + s.leaderName() + " isn't ready to be copied from"
	}
	return true, "no usable data here, and " + s.leaderName() + " leads"
}

// backupRestorable reports whether a backup should be restored, because there is no member to copy from. It first waits a ttl
// for another member to become the leader. If the DCS has no cluster either, a bootstrap section decides how one is created.
func (s *State) backupRestorable() (bool, string) {
	i := s.view().Initialize
	// A backup must not begin a second cluster beside another member's data, or in place of a configured bootstrap.
	onlyBackupLeft := i.Version == 0 && !s.Settings.MayBootstrap && s.memberWithData() == ""
	switch {
	case !dataDirEmpty(s):
		return false, "there is data"
	case !s.Settings.Restores:
		return false, "no replica method is configured that works without a leader"
	case !s.lockFree():
		return false, "there is a leader"
	case !i.SystemID.Valid() && !onlyBackupLeft:
		return false, "the DCS has no cluster, and a bootstrap or another member's data may begin one"
	case s.Settings.Pause:
		return false, "maintenance mode is on"
	case s.freeFor() < s.Settings.TTL:
		return false, "another member may lead soon"
	default:
		return true, "there is no data here, and no leader to copy from"
	}
}

// beginRestore is beginClone without a source.
func (e *effects) beginRestore() {
	e.Rejoin.beginClone("", "")
	e.operate(Clone{Cluster: e.view().Initialize.SystemID})
}

// cloneSource returns the server to copy. While the sync key names this member, that is the leader: this member may be
// promoted, and a replica may lack acknowledged commits. The same holds in synchronous mode while the leader has not
// been promoted yet.
func (s *State) cloneSource() *events.Upstream {
	m := s.leaderMember()
	thirdAttempt := s.Rejoin.Clones%3 == 2 // the replica may be why two copies have failed
	me := events.Member{Name: s.Self, Site: s.Settings.Site}
	needsAllCommits := s.inSyncKey(s.Self) || s.syncKeyBinds() && !m.IsPrimary()
	return topology.SourceFor(s.view(), me, s.Rejoin.FromLeader || thirdAttempt || needsAllCommits)
}

// beginClone starts a copy. The attempt is counted before it is made (S21).
func (e *effects) beginClone() {
	from := e.cloneSource()
	e.Rejoin.beginClone(e.leader().Name, from.Name)
	e.Permanent.ForgetCopies()
	clone := Clone{From: *from, Direct: e.Rejoin.Reinit && e.Rejoin.FromLeader}
	if !dataDirEmpty(e.State) { // a directory that was seen empty may have data by now: its volume may have been mounted since
		clone.Replace, clone.Cause = true, e.replaceCause()
	}
	e.operate(clone)
}

func cloneStatus(s *State) string {
	return "trying to bootstrap " + cloneSourceText(s)
}

// cloneSourceText is where the data comes from, in Patroni's words.
func cloneSourceText(s *State) string {
	switch s.Rejoin.Source {
	case "":
		return "(without leader)"
	case events.RemoteName:
		return "from the remote"
	case s.Rejoin.Leader:
		return fmt.Sprintf("from leader '%s'", s.Rejoin.Source)
	default:
		return fmt.Sprintf("from replica '%s'", s.Rejoin.Source)
	}
}

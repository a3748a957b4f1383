package patronictl

import (
	"fmt"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/internal/client/session"
)

// warnOfLoss warns if a failover in synchronous mode may lose acknowledged commits. It goes to stderr: scripts read stdout as
// patronictl's. A request that names the leader is a switchover, which loses nothing.
func warnOfLoss(s *session.Session, c session.Cluster, m leaderChange) {
	if m.leader != "" || !c.Synchronous() || c.StandbyCluster() {
		return
	}
	candidate, _ := c.Find(events.NodeName(m.candidate))
	if why := mayLack(c, candidate.Member); why != "" {
		s.Errorf("Warning: %s may lack acknowledged commits: %s. Any that it can't fetch from a running member first are lost.\n",
			session.Printable(m.candidate), why)
	}
}

// warnOfSlots names the slots that a failover loses. A switchover is refused for them.
func warnOfSlots(s *session.Session, c session.Cluster, m leaderChange) {
	candidate, _ := c.Find(events.NodeName(m.candidate))
	for _, slot := range candidate.Slots {
		if m.leader == "" && slot.Lacks != "" {
			s.Errorf("Warning: the consumer of the slot %s may miss changes on %s: %s.\n",
				session.Printable(slot.Name), session.Printable(m.candidate), session.Printable(slot.Lacks))
		}
	}
}

// mayLack says why a member is not known to have every acknowledged commit. It returns "" if the member has them.
func mayLack(c session.Cluster, m events.Member) string {
	named := quorum.DataOf(c.Sync.Data, m.Name)
	if newer := quorum.DataOf(c.Status.SyncData, m.Name); newer.ID == named.ID {
		named.LSN = max(named.LSN, newer.LSN)
	}
	led := quorum.Same(c.Sync.Leader, m.Name)
	switch {
	case !led && !c.InSync(m.Name):
		return "it is not a synchronous standby"
	case named.ID != "" && named.ID != m.DataID:
		return "its data directory was replaced"
	case m.XLogLocation != 0 && m.XLogLocation < named.LSN && m.ReplicationState != "streaming": // if it streams, its key is merely older
		return fmt.Sprintf("it had WAL up to %s, and now has only %s", named.LSN, m.XLogLocation)
	case !led && c.Sync.Quorum > 0:
		return fmt.Sprintf("commits wait for any %d of %d quorum standbys", len(c.Sync.Standbys)-c.Sync.Quorum, len(c.Sync.Standbys))
	}
	return ""
}

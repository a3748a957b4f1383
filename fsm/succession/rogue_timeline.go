package succession

import (
	"fmt"

	"github.com/pgregent/regent/events"
)

// A standby that was promoted by hand, and has not been rewound, is on a later timeline than the cluster. That number says nothing
// for it, nor does its position: it has the cluster's WAL only up to its fork (S55). In synchronous mode the sync key decides instead.

// LeftHistoryAt returns where this member's data forks from the cluster's last timeline, if it has begun one of its own while another
// member led. It is 0 otherwise, and also if the store's history can't show that.
func (r *Race) LeftHistoryAt() events.LSN {
	if r.Sync || r.StandbyCluster || r.Forgotten {
		return 0
	}
	anotherLed := r.Last.Leader != "" && r.Last.Leader != r.Self
	if !r.Wrote || !anotherLed || r.Postgres.Parent != r.clustersTimeline() {
		return 0
	}
	return r.Postgres.ForkedAt
}

// clustersTimeline is the last one that a leader has recorded. The first has no history.
func (s Situation) clustersTimeline() events.Timeline { return max(s.View.History.Timeline(), 1) }

// passesFork reports whether the peer was promoted by hand, and lacks WAL of the cluster that this member has.
func (r *Race) passesFork(p events.Peer) (bool, string) {
	onClustersTimeline := r.Postgres.Timeline == r.clustersTimeline()
	return p.LeftHistoryAt != 0 && onClustersTimeline && r.Position > p.LeftHistoryAt, noObjection
}

// forkedBefore reports whether this member was promoted by hand, and the peer has WAL of the cluster from beyond that fork.
func (r *Race) forkedBefore(p events.Peer) (bool, string) {
	fork := r.LeftHistoryAt()
	return fork != 0 && p.Timeline == r.clustersTimeline() && p.Position > fork,
		fmt.Sprintf("%s has the cluster's WAL up to %s, and this member was promoted without the leader lock at %s", p.Name, p.Position, fork)
}

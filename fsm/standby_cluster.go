package fsm

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/pgregent/regent/events"
)

// A standby cluster has no primary. Its leader follows a server elsewhere, the remote (ADR 0029). There are two levels of
// certainty. Any sign of a standby cluster is enough to make nothing writable (ReadOnly). Following the remote, or rewinding to
// it, needs more (inStandbyCluster): the settings must name it, and the dynamic configuration must not be known to say otherwise.
// The reason is that bootstrap.dcs in the file still names the remote years after a promotion.

// The values of Memory.Kind.
const (
	kindOwn     = "own"
	kindStandby = "standby"
)

// clusterKindUnreadable reports whether the configuration can't be applied, and has a standby_cluster section without a
// remote. The operator may have meant a standby cluster.
func (s *State) clusterKindUnreadable(c events.DynamicConfig) bool {
	return s.Configuration.Unusable != "" && bytes.Contains(c.Raw, []byte(`"standby_cluster"`)) && !events.SaysStandby(c.Raw)
}

// inStandbyCluster reports whether this is a standby cluster, and what it follows is known.
func (s *State) inStandbyCluster() bool { return s.Settings.Standby != nil && s.Memory.Kind != kindOwn }

// whyReadOnly returns why nothing may be promoted or started as a primary, or "" if it may.
func (s *State) whyReadOnly() string {
	c := s.view().Config
	neverRead := c.Broken != 0 && s.Memory.Config == nil
	switch {
	case s.inStandbyCluster():
		return "this is a standby cluster"
	case s.Memory.Kind == kindStandby:
		return "this is a standby cluster as far as is known, and no usable dynamic configuration says what it follows"
	case s.Settings.Standby != nil && s.Settings.ConfigVersion != 0:
		return "the current settings are those of a standby cluster"
	case s.Memory.Kind == "" && (neverRead || s.clusterKindUnreadable(c)):
		return "the dynamic configuration can't be read, and may be that of a standby cluster"
	case s.configOutdated():
		return s.standbyByPeers()
	default:
		return ""
	}
}

// standbyByPeers is for a store that has lost the config key. It returns a reason if a peer knows this as a standby
// cluster, since this member may have missed the demotion. A peer on an older timeline doesn't count: it has missed a
// later promotion.
func (s *State) standbyByPeers() string {
	for _, m := range s.view().Members {
		missedPromotion := m.Timeline != 0 && m.Timeline < s.pg().Timeline
		if m.StandbyCluster && m.Name != s.Self && !missedPromotion {
			return "the DCS has lost the dynamic configuration, and " + string(m.Name) + " reports that this is a standby cluster"
		}
	}
	return ""
}

// ReadOnly reports whether this member makes nothing writable, because its cluster is a standby cluster, or may be.
func (s *State) ReadOnly() bool { return s.whyReadOnly() != "" }

// clusterKindUnknown reports whether this member can lead neither as a primary nor as a standby leader.
func (s *State) clusterKindUnknown() bool { return s.ReadOnly() && !s.inStandbyCluster() }

// remote is what a standby leader streams from; nil: nothing.
func (s *State) remote() *events.Upstream {
	if !s.inStandbyCluster() || s.Settings.Standby.Remote.Host == "" {
		return nil
	}
	return new(s.Settings.Standby.Remote)
}

// isStandbyLeader reports whether this member is the standby leader. It stays one until its promotion has ended.
func (s *State) isStandbyLeader() bool {
	named := s.holdsLock() || s.Phase == Joining && s.lockAwaitsRenewal()
	if !named || s.primaryUp() {
		return false
	}
	awaitsPromotion := s.Calls.Role == events.RoleStandbyLeader && s.standbyUp()
	return s.ReadOnly() || awaitsPromotion
}

// keepsRecovery reports whether the server keeps its recovery settings, although the dynamic configuration no longer
// names the remote. That way a promotion still reads the remote's archive to its end.
func (s *State) keepsRecovery() bool {
	if s.inStandbyCluster() || !s.standbyUp() {
		return false
	}
	return s.Memory.Kind == kindStandby || s.isStandbyLeader()
}

// toldRole returns the running server's role, as it is passed to callbacks.
func (s *State) toldRole() string {
	if s.isStandbyLeader() {
		return events.RoleStandbyLeader
	}
	return servedRole(s.pg())
}

// ReplicationState returns the source of a standby's WAL in Patroni's words. It is empty if there is none, or replay is
// stopped.
func (s *State) ReplicationState() string {
	switch p := s.pg(); {
	case !p.InRecovery || p.Outgrown != "" || s.awaitsArchive() != "":
		return ""
	case p.Streaming:
		return "streaming"
	case s.Settings.Archive && p.Ready:
		return "in archive recovery"
	default:
		return ""
	}
}

// leaderServes reports whether the leader's PostgreSQL has its final role, so that histories can be compared with it.
func (s *State) leaderServes(leader events.Member) bool {
	return leader.IsPrimary() || s.ReadOnly() && leader.Role == events.RoleStandbyLeader
}

// rewindSource returns the remote if there is one, and the leader otherwise. A primary is preferable: pg_rewind accepts
// no standby before PostgreSQL 14, and before 16 only one that has had a restartpoint on its timeline.
func (s *State) rewindSource() events.Upstream {
	up := *s.leaderAddress()
	up.Recovering = s.ReadOnly()
	return *cmp.Or(s.remote(), &up)
}

// standbyLeaderForked replaces leaderForkedEarlier in a standby cluster, which has no history key. It reports whether the standby
// leader is on a later timeline while replay here makes no progress.
func (s *State) standbyLeaderForked() (bool, string) {
	m := s.leaderMember()
	due := max(s.Postgres.ReplayedAt, s.Relay.ComparedAt).Add(max(waitLimit, s.Settings.LoopWait))
	leaderIsAhead := s.otherLeads() && s.leaderServes(m) && m.Timeline > s.pg().Timeline
	shouldStream := s.standbyUp() && !s.Settings.Tags.NoStream
	if !leaderIsAhead || !shouldStream || s.Now < due {
		return false, ""
	}
	return true, fmt.Sprintf("%s is on timeline %d, and replay here makes no progress on timeline %d", m.Name, m.Timeline, s.pg().Timeline)
}

// adjustVerdict adjusts a replica's verdict if it was compared with a standby leader. A standby leader that doesn't
// stream may itself be the one that has to be rewound. And if it has nothing new to send, that does not count against
// the replica.
func (e *effects) adjustVerdict(d *events.Divergence) *events.Divergence {
	if d == nil || !e.ReadOnly() {
		return d
	}
	e.noteComparisonWithStandbyLeader()
	m := e.leaderMember()
	if m.XLogLocation <= e.position() || d.UpstreamTimeline < d.LocalTimeline {
		e.Rejoin.limitStalls(maxStalls)
	}
	shouldStream := e.remote() != nil && !m.Tags.NoStream
	leaderInDoubt := shouldStream && m.Regent != "" && m.ReplicationState != "streaming"
	if d.Verdict == events.VerdictFollow || !leaderInDoubt {
		return d
	}
	e.Rejoin.compareAfter(e.Now.Add(e.Settings.LoopWait))
	return &events.Divergence{
		Verdict: events.VerdictWait, Why: d.Why + "; no data is discarded while " + string(m.Name) + " doesn't stream from the remote",
	}
}

// standByRule stops a server that is writable or about to be, and keeps the leader key. The shutdown is clean, so a
// standby cluster that streams from this one gets all WAL.
func standByRule(applies func(*State) bool) rule {
	return rule{
		id: "stand-by", trigger: ClusterDemoted, only: (*State).ReadOnly,
		when: func(s *State) (bool, string) {
			serves := s.Phase == Leading && s.pg().Running && !s.standbyUp()
			switch {
			case !applies(s):
				return false, "PostgreSQL is not a primary, and is not about to become one"
			case serves && s.Settings.Pause:
				return false, "maintenance mode is on"
			case serves && !s.inStandbyCluster() && s.Memory.Kind != kindStandby:
				return false, "this may not be a standby cluster, so the running primary is not stopped"
			default:
				return true, s.whyReadOnly()
			}
		},
		do: func(e *effects) {
			e.beginDemotion(DemoteWork{Why: e.whyReadOnly(), Mode: "fast", HandOff: e.primaryUp(), Keep: true})
		},
		status: says("demoting to a standby cluster"),
	}
}

// relayRule comes before every rule that would make the leader's server writable.
func relayRule() rule {
	return rule{
		id: "relay", trigger: StandbyLeaderChosen, only: (*State).ReadOnly,
		when: func(s *State) (bool, string) {
			return reasonFor(s.holdsLock(), "this member holds the leader lock, and "+s.whyReadOnly(), "this member does not hold the leader lock")
		},
		do: func(e *effects) {
			if e.view().Failover.Leader != e.Self || e.Race.Stage != "" {
				e.answerRequest()
			}
			if e.doing(Judge{}) {
				e.abandon()
			}
			e.resetWork()
			e.Relay.reset()
			e.Postgres.ledOn(0)
			e.Unfit.reset()
			e.Failsafe.EndPromise()
		},
		status: says("promoted self to a standby leader by acquiring session lock"),
	}
}

// shareRule writes the dynamic configuration before the remote is copied, so that the data is never mistaken for an
// independent cluster.
func shareRule() rule {
	return rule{
		id: "share-standby", only: (*State).inStandbyCluster,
		when: func(s *State) (bool, string) {
			return reasonFor(s.mayCreateCluster() && s.view().Config.Stored() == 0, "first recording in the DCS that this is a standby cluster",
				"there is no dynamic configuration to write")
		},
		do:     func(e *effects) { e.once(WriteConfig{JSON: e.Settings.BootstrapConfig}) },
		status: seedStatus,
	}
}

func (s *State) mayCreateCluster() bool {
	return dataDirEmpty(s) && s.Boots.Stage == bootClaim && s.Boots.Claim != 0
}

func seedStatus(*State) string { return "trying to bootstrap a new standby leader" }

// seedRule copies the remote, for a new standby cluster or for one in which no member has data any more.
func seedRule() rule {
	return rule{
		id: "seed", trigger: CloneNeeded, only: (*State).inStandbyCluster,
		when: func(s *State) (bool, string) {
			leaderless := s.lockFree() && s.view().Initialize.SystemID.Valid()
			mayLead := !s.Settings.Pause && s.whyNeverLeads() == ""
			switch {
			case s.mayCreateCluster():
				return true, "this member has won the right to create the cluster, and copies the remote"
			case !dataDirEmpty(s) || !leaderless || !mayLead:
				return false, "there is data, a leader or no cluster, or this member may not lead"
			case s.freeFor() < s.situation().ComebackWait():
				return false, "another member may lead soon"
			default:
				return true, "there is no data here and no leader: copying the remote"
			}
		},
		do: func(e *effects) {
			e.Boots.reset() // after a failure the claim is cleared, and any member may try
			e.Rejoin.beginClone("", events.RemoteName)
			e.operate(Clone{From: e.Settings.Standby.Remote, Cluster: e.view().Initialize.SystemID})
		},
		status: seedStatus,
	}
}

// dataSeedsCluster reports whether the cluster is still being created, and this member has claimed to create it from its own copy.
func (s *State) dataSeedsCluster() bool {
	return s.view().Initialize.By == s.Self && (s.inStandbyCluster() || !s.hasBeenPrimary())
}

// firstUpstream returns the upstream with which a new copy is started. A copy of the remote may need the remote's WAL
// to become consistent.
func (s *State) firstUpstream() *events.Upstream {
	if s.Rejoin.Source == events.RemoteName && !s.Settings.Tags.NoStream {
		return s.remote()
	}
	return s.upstream()
}

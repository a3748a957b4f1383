package fsm

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/topology"
)

func cloningRules() []rule {
	return []rule{
		shutdownRule(),
		{
			id: "source-gone", trigger: CloneFailed,
			when: func(s *State) (bool, string) {
				_, there := s.view().Member(s.Rejoin.Source)
				leaderGone := s.Rejoin.Source == s.Rejoin.Leader && !there
				succeeded := s.otherLeads() && s.leader().Name != s.Rejoin.Source
				switch {
				case !s.doing(Clone{}):
					return false, "no copy is under way"
				case s.Rejoin.Source == "":
					return false, "the copy's source is a backup"
				case !leaderGone || !succeeded:
					return false, "the copy's source has not been replaced"
				default:
					// A connection to a dead host can hang for hours. Only a leader's missing key counts: that a replica's agent is
					// gone says nothing about its PostgreSQL.
					return true, fmt.Sprintf("the copy's source %s is gone, and %s leads", s.Rejoin.Source, s.leader().Name)
				}
			},
			do: func(e *effects) {
				e.abandon()
				e.Rejoin.enter("")
				e.Rejoin.holdUntil(0)
			},
			status: cloneFailedStatus,
		},
		{
			id: "copying", when: func(s *State) (bool, string) {
				if !s.doing(Clone{}) {
					return false, "no copy is under way"
				}
				if s.Rejoin.Source == "" {
					return true, "restoring a backup"
				}
				return true, "copying from " + string(s.Rejoin.Source)
			},
			status: func(s *State) string { return "bootstrap " + cloneSourceText(s) + " in progress" },
		},
		{
			id: "cloned", trigger: Cloned,
			when: func(s *State) (bool, string) {
				return reasonFor(s.Rejoin.Stage == rejoinCloned, "the copy is complete", "the copy is not complete")
			},
			do: func(e *effects) {
				e.Rejoin.enter(rejoinStart)
				e.operate(StartStandby{Upstream: e.firstUpstream()})
			},
			status: func(s *State) string {
				if s.Rejoin.Method == "" { // in the journal of an earlier release
					return "replica has been created using basebackup"
				}
				return "replica has been created using " + s.Rejoin.Method
			},
		},
		{
			id: "failed", trigger: CloneFailed,
			when: func(s *State) (bool, string) { return true, "the copy failed: " + s.Rejoin.Why },
			do: func(e *effects) {
				e.Rejoin.enter("")
				e.Rejoin.holdUntil(e.Now.Add(backoff(e.Rejoin.Clones)))
			},
			status: cloneFailedStatus,
		},
	}
}

func cloneFailedStatus(s *State) string {
	return "failed to bootstrap " + cloneSourceText(s)
}

func startingRules() []rule {
	return []rule{
		shutdownRule(), foreignRule(), displacedRule(), toleratedRule(), pausedForeignRule(), rogueRule(), adoptRule(), reinitRule(),
		{
			id: "up", trigger: ReplicaStarted,
			when: func(s *State) (bool, string) {
				if !s.standbyUp() || s.observationOutdated() {
					return false, "PostgreSQL does not answer in recovery yet"
				}
				return true, "PostgreSQL answers, in recovery"
			},
			do:     func(e *effects) { e.Rejoin.started() },
			status: secondaryStatus,
		},
		leaderAppearedRule(),
		wrongUpstreamRule(),
		{
			id: "coming-up", when: func(s *State) (bool, string) {
				return reasonFor(s.observationOutdated() || s.pg().Running, "PostgreSQL is starting", "PostgreSQL is down, and no start is under way")
			},
			status: says("starting as a secondary"),
		},
		{
			id: "failed", trigger: StartFailed,
			when: always("PostgreSQL did not come up"),
			do: func(e *effects) {
				e.Rejoin.enter("")
				e.Rejoin.holdUntil(e.Now.Add(backoff(e.Rejoin.Starts)))
			},
			status: says("failed to start postgres"),
		},
	}
}

// wrongUpstreamRule stops a standby that waits for the WAL to become consistent, unless this run has started it under the
// current leader. It can't be pointed at another upstream while it doesn't answer, so it rejoins like a stopped one.
func wrongUpstreamRule() rule {
	return rule{
		id: "wrong-upstream", only: func(s *State) bool { return s.pg().Running && s.pg().AwaitsWAL },
		when: func(s *State) (bool, string) {
			switch {
			case s.Settings.Pause || s.upstream() == nil || !s.otherLeads():
				return false, "maintenance mode is on, or there is no leader to stream from"
			case s.observationOutdated() && !s.doing(StartStandby{}):
				return false, "an operation is under way, or its result has not been observed yet"
			case s.Phase != Joining && s.Rejoin.Leader == s.leader().Name:
				return false, "PostgreSQL was started under the current leader"
			default:
				return true, "PostgreSQL needs more WAL before it accepts connections; restarting it to follow " + string(s.leader().Name)
			}
		},
		do: func(e *effects) {
			e.Rejoin.endStage()
			e.Rejoin.explain("it got no WAL from its upstream")
			e.operate(Stop{Mode: "fast", Patience: 5 * time.Second})
		},
		status: says("starting as a secondary"),
	}
}

// rogueRule stops a primary that this agent did not promote.
func rogueRule() rule {
	return rule{
		id: "rogue-primary", trigger: RoguePrimary,
		when: func(s *State) (bool, string) {
			switch {
			case !s.primaryUp():
				return false, "PostgreSQL is not a primary"
			case s.Postgres.Promoted && s.mayActAsLeader():
				return false, "this agent promoted it"
			default:
				return true, fmt.Sprintf("PostgreSQL was promoted to timeline %d, but not by the agent", s.pg().Timeline)
			}
		},
		do: func(e *effects) {
			// A checkpoint puts the rogue timeline into the control file. Without that, pg_rewind before PostgreSQL 16 sees no
			// divergence (S23). It must not delay the fence, so it is left to the fast shutdown.
			e.beginDemotion(DemoteWork{Why: "PostgreSQL was promoted, but not by the agent", Mode: "fast"})
		},
		status: says("demoting self because I do not have the lock and I was a leader"),
	}
}

func (s *State) cloneSourceReady() (bool, string) {
	if !s.otherLeads() {
		return false, "there is no leader"
	}
	if s.mayHaveVoted() {
		return false, "this member has voted for a successor, and must keep its data until the sync key changes"
	}
	if s.cloneSource() == nil {
		return false, "leader " + string(s.leader().Name) + " isn't ready to be copied from"
	}
	return true, "no usable data here, and " + string(s.leader().Name) + " leads"
}

// backupRestorable reports whether a backup should be restored, because there is no member to copy from. It first waits a ttl
// for another member to become the leader. If the DCS has no cluster either, a bootstrap section decides how one is created.
func (s *State) backupRestorable() (bool, string) {
	i := s.view().Initialize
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
	third := s.Rejoin.Clones%3 == 2 // the replica may be why two copies have failed
	me := events.Member{Name: s.Self, Site: s.Settings.Site}
	needsAllCommits := s.inSyncKey(s.Self) || s.syncKeyBinds() && !m.IsPrimary()
	return topology.SourceFor(s.view(), me, s.Rejoin.FromLeader || third || needsAllCommits)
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

// upstream returns the server that this member should follow, or nil.
func (s *State) upstream() *events.Upstream {
	v, leader := s.view(), s.leader().Name
	switch {
	case s.mayHaveVoted():
		return nil
	case s.followsPromise():
		v.Members, leader = s.Peers(), s.Failsafe.Promise.To
	case !s.otherLeads():
		return nil
	}
	me := events.Member{Name: s.Self, Tags: s.tagsInEffect(s.Settings.Tags)}
	return topology.Address(v, topology.Follows(v, me, leader))
}

// leaderAddress returns the address of the leader's PostgreSQL. It is nil unless another member leads and has published one,
// and while this member has voted.
func (s *State) leaderAddress() *events.Upstream {
	if !s.otherLeads() || s.mayHaveVoted() {
		return nil
	}
	return topology.Address(s.view(), s.leader().Name)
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

func leaderStatus(s *State) string {
	if s.Phase == Relaying {
		return fmt.Sprintf("no action. I am (%s), the standby leader with the lock", s.Self)
	}
	return fmt.Sprintf("no action. I am (%s), the leader with the lock", s.Self)
}

func secondaryStatus(s *State) string {
	if s.Store.DownSince != 0 {
		return "DCS is not accessible"
	}
	if s.inStandbyCluster() && s.otherLeads() {
		return fmt.Sprintf("no action. I am (%s), a secondary, and following a standby leader (%s)", s.Self, s.leader().Name)
	}
	if l := s.leader().Name; l != "" && l != s.Self {
		return fmt.Sprintf("no action. I am (%s), a secondary, and following a leader (%s)", s.Self, l)
	}
	if p := s.Failsafe.Promise; s.Now < p.Until {
		return fmt.Sprintf("no action. I am (%s), a secondary, and following a leader (%s)", s.Self, p.To)
	}
	return fmt.Sprintf("no action. I am (%s)", s.Self)
}

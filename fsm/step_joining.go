package fsm

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// joiningRules decide how this member starts: it creates a cluster, copies one, or resumes its former role.
func joiningRules() []rule {
	rules := append([]rule{shutdownRule(), foreignRule(), displacedRule(), pausedForeignRule()}, joiningRunningRules()...)
	rules = append(rules, reinitRule(), pausedStoppedRule(), rule{
		id: "data-broken", when: func(s *State) (bool, string) {
			d := s.pg().Data
			switch {
			case d.Content != events.DataBroken:
				return false, "the data directory is " + d.Content
			case d.SystemID.Valid() && s.otherLeads():
				// The control file is readable, so an operation of this agent was interrupted. The phase Rejoining decides whether
				// a copy may replace the data.
				return false, "the data directory is this cluster's, " + d.Problem + ", and " + s.leaderName() + " leads"
			default:
				return true, "the data directory can't be used: " + d.Problem
			}
		},
		status: says("data dir for the cluster is not empty, but system ID is invalid; consider doing reinitialize"),
	}, rule{
		id: "pause-after-failure", when: (*State).pausesAfterFailure,
		status: func(s *State) string {
			if s.Rejoin.Why == claimFailed {
				return claimFailed
			}
			return "pausing after a failed attempt: " + s.Rejoin.Why
		},
	})
	rules = append(rules, joiningEmptyRules()...)
	rules = append(rules, joiningStoppedRules()...)
	return append(rules, rule{
		id: "waiting", when: always("nothing to do with what is known so far"),
		status: says("waiting for leader to bootstrap"),
	})
}

func joiningEmptyRules() []rule {
	return []rule{
		{
			id: "release-without-data", when: func(s *State) (bool, string) {
				if !dataDirEmpty(s) || !s.holdsLock() {
					return false, "the data directory is not empty, or this member does not hold the leader lock"
				}
				return true, "this member holds the leader lock, but its data directory is empty"
			},
			do:     func(e *effects) { e.releaseKey(0, nil) },
			status: says("released leader key voluntarily as data dir empty and currently leader"),
		},
		{
			id: "clone", trigger: CloneNeeded,
			when: func(s *State) (bool, string) {
				if !dataDirEmpty(s) {
					return false, "there is data"
				}
				return s.cloneSourceReady()
			},
			do:     (*effects).beginClone,
			status: cloneStatus,
		},
		shareRule(), seedRule(),
		{
			id: "restore", trigger: CloneNeeded,
			when:   (*State).backupRestorable,
			do:     (*effects).beginRestore,
			status: cloneStatus,
		},
		{
			id: "claimed", trigger: InitializeClaimed,
			when: func(s *State) (bool, string) {
				return s.Boots.Stage == bootClaim && s.Boots.Claim != 0, "the right to create the cluster: " + orNone(string(s.Boots.Stage))
			},
			do: func(e *effects) {
				e.Boots.beginInitdb()
				e.operate(Bootstrap{})
			},
			status: says("trying to bootstrap a new cluster"),
		},
		{
			id: "claim", when: mayClaimInitialize,
			do: func(e *effects) {
				e.Boots.beginClaim()
				e.once(ClaimInitialize{})
			},
			status: says("trying to bootstrap a new cluster"),
		},
		deadClaimRule(nil),
		{
			id: "waiting-for-primary", when: func(s *State) (bool, string) {
				text := "no data here, and no primary to copy from yet"
				_, why := mayClaimInitialize(s)
				if s.view().Initialize.Version == 0 && s.lockFree() && s.Lease.ID != "" {
					text += "; not creating a cluster: " + why
				}
				return reasonFor(dataDirEmpty(s), text, "there is data here")
			},
			status: says("waiting for leader to bootstrap"),
		},
	}
}

func mayClaimInitialize(s *State) (bool, string) {
	v := s.view()
	switch {
	case !dataDirEmpty(s):
		return false, "there is data"
	case v.Leader.Locked():
		return false, "a leader exists"
	case v.Initialize.Version != 0:
		return false, "the cluster exists, or is being created"
	case s.memberWithData() != "":
		return false, "the DCS has no cluster, but " + string(s.memberWithData()) + " has data; to create an empty cluster, stop its agent"
	case len(s.Memory.Members) > 0 && s.freeFor() < s.situation().ComebackWait():
		return false, "the DCS has no cluster, but this member remembers one: a member with its data may lead first"
	case !s.Settings.MayBootstrap:
		return false, "the configuration has no bootstrap section"
	case s.clusterKindUnknown():
		return false, s.whyReadOnly()
	case s.whyNeverLeads() != "":
		return false, s.whyNeverLeads()
	case s.Lease.ID == "":
		return false, "no lease yet"
	case s.Settings.Pause:
		return false, "maintenance mode is on"
	default:
		return true, "no cluster exists in the DCS, and there is no data here"
	}
}

// joiningRunningRules handle a PostgreSQL that is already running, as after a restart of the agent.
func joiningRunningRules() []rule {
	return []rule{
		{
			id: "confirm", when: (*State).lockUnconfirmed,
			do: (*effects).rereadLock,
		},
		resumeRule(),
		adoptRule(),
		{
			id: "acquire-for-running-primary", when: func(s *State) (bool, string) {
				switch {
				case !s.primaryUp():
					return false, "no primary runs here"
				case !s.lockFree() || s.storeDown():
					return false, "the leader lock is taken, or the DCS doesn't answer"
				}
				switch verdict, why := s.mayLead(succession.Adopting); {
				case verdict == succession.Refuse:
					return false, why
				case verdict == succession.Wait:
					return true, "a primary runs here and the leader lock is free; waiting, because " + why
				case s.Lease.ID == "":
					return true, "a primary runs here and the leader lock is free; waiting for a lease"
				default:
					return true, "a primary runs here and the leader lock is free"
				}
			},
			do: func(e *effects) {
				if e.Lease.ID != "" {
					e.acquire()
				}
			},
		},
		toleratedRule(),
		{
			id: "unclaimed-primary", trigger: PrimaryUnclaimed,
			when: func(s *State) (bool, string) {
				if !s.primaryUp() {
					return false, "PostgreSQL accepts no writes"
				}
				if verdict, why := s.mayLead(succession.Adopting); verdict == succession.Refuse && !s.otherLeads() {
					return true, "PostgreSQL accepts writes, but this member may not lead: " + why
				}
				return true, "PostgreSQL accepts writes, but this member does not hold the leader lock"
			},
			do:     demotes("fast", "this primary does not hold the leader lock"),
			status: says("demoting self because I do not have the lock and I was a leader"),
		},
		unfinishedStopRule(), wrongUpstreamRule(),
		{
			id: "adopt-replica", trigger: ReplicaFound,
			when: func(s *State) (bool, string) {
				return reasonFor(s.standbyUp(), "PostgreSQL runs in recovery", "PostgreSQL doesn't run in recovery")
			},
			status: secondaryStatus,
		},
		{
			id: "holder-unresponsive", trigger: StartTimedOut,
			when: func(s *State) (bool, string) {
				silent, text := s.postgresHangs()
				switch {
				case !s.mayActAsLeader() || !silent:
					return false, "this member does not hold the leader lock, or " + text
				case s.Settings.Pause:
					return false, text + ", but maintenance mode is on"
				case s.phaseAge() < s.Settings.PrimaryStartTimeout:
					return false, text + fmt.Sprintf(", %d seconds until timeout", int((s.Settings.PrimaryStartTimeout-s.phaseAge())/time.Second))
				case !s.hasCandidate():
					return false, text + ", but no replica can take over"
				default:
					return true, "this member holds the leader lock, PostgreSQL has not answered within primary_start_timeout, and a replica can take over"
				}
			},
			do:     demotes("kill", "the primary did not answer in time"),
			status: says("stopped PostgreSQL because of startup timeout"),
		},
		{
			id: "still-starting", when: (*State).postgresUnresponsive,
			status: unresponsiveStatus("PostgreSQL is still starting up"),
		},
	}
}

// unfinishedStopRule takes over a shutdown that the keeper or an earlier agent has begun. Once the clients are gone, nobody else
// would end one that hangs.
func unfinishedStopRule() rule {
	const why = "the shutdown of this former primary has not ended"
	return rule{
		id: "unfinished-stop", trigger: PrimaryUnclaimed, when: always(why),
		only: func(s *State) bool {
			p := s.pg()
			primaryShutsDown := p.Running && p.Stopping && !p.Data.Standby
			return primaryShutsDown && !s.holdsLock() && !s.Settings.Pause
		},
		do:     func(e *effects) { e.beginDemotion(DemoteWork{Why: why, Mode: "fast"}) },
		status: says("demoting self because I do not have the lock and I was a leader"),
	}
}

func joiningStoppedRules() []rule {
	return []rule{
		relayRule(),
		{
			id: "revive", trigger: ReviveNeeded,
			when: func(s *State) (bool, string) {
				return reasonFor(s.mayActAsLeader() && !s.pg().Data.Standby, "this member holds the leader lock, and has a primary's data directory",
					"this member does not hold the leader lock, or has a standby's data directory")
			},
			do: (*effects).beginRevival,
		},
		{
			id: "rejoin", trigger: RejoinNeeded,
			when: func(s *State) (bool, string) {
				return s.otherLeads(), "leader is " + orNone(s.leaderName())
			},
			status: says("starting as a secondary"),
		},
		{
			id: "start-standby", trigger: StandbyStartNeeded,
			when: func(s *State) (bool, string) {
				return reasonFor(s.Store.Known, "no other member leads", "the DCS has not been read yet")
			},
			do: func(e *effects) {
				e.Rejoin.enter(rejoinStartAlone)
				e.Postgres.mayHaveOwnWAL(e.pg().Data.WasPrimary() && !e.pg().Data.Standby)
				e.operate(StartStandby{Upstream: e.keptUpstream()})
			},
			status: says("starting as a secondary"),
		},
	}
}

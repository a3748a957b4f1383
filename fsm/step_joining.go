package fsm

import (
	"cmp"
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
				return false, "the data directory is this cluster's, " + d.Problem + ", and " + string(s.leader().Name) + " leads"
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

func dataDirEmpty(s *State) bool { return s.pg().Data.Content == events.DataEmpty }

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
			do:     func(e *effects) { e.beginClone() },
			status: cloneStatus,
		},
		shareRule(), seedRule(),
		{
			id: "restore", trigger: CloneNeeded,
			when:   func(s *State) (bool, string) { return s.backupRestorable() },
			do:     func(e *effects) { e.beginRestore() },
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

func orNone(s string) string { return cmp.Or(s, "none") }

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

// memberWithData returns another member whose key shows a data directory that is not empty, or "".
func (s *State) memberWithData() events.NodeName {
	for _, m := range s.view().Members {
		if m.Name != s.Self && m.Role != "" && m.Role != "uninitialized" {
			return m.Name
		}
	}
	return ""
}

func deadClaimRule(only func(*State) bool) rule {
	return rule{
		id: "clear-dead-claim", only: only, when: initializeClaimDead,
		do: func(e *effects) { e.once(ClearInitialize{Version: e.view().Initialize.Version}) },
	}
}

// initializeClaimDead reports whether the initialize key is an empty claim whose writer is gone for good (S17).
func initializeClaimDead(s *State) (bool, string) {
	i := s.view().Initialize
	switch {
	case i.Version == 0 || i.SystemID != "":
		return false, "no member has claimed the right to create the cluster"
	case i.By == s.Self && s.Boots.Stage == "" && dataDirEmpty(s):
		return true, "this member's own claim to create the cluster is left from an earlier attempt"
	}
	for _, g := range s.Gone {
		if g.Name == i.By && s.Now >= g.At.Add(2*s.Settings.TTL) {
			return true, string(i.By) + ", which claimed the right to create the cluster, has been gone for two ttl"
		}
	}
	return false, "the member that is creating the cluster may still be running"
}

// adoptRule applies when a primary runs here and this member holds the lease. An agent finds its primary like that when
// it starts, or after an operation with an unknown outcome.
func adoptRule() rule {
	return rule{
		id: "adopt-primary", trigger: PrimaryAdopted,
		when: func(s *State) (bool, string) {
			switch {
			case !s.primaryUp() || s.observationOutdated():
				return false, "no primary runs here"
			case !s.mayActAsLeader():
				return false, "this member does not hold a confirmed leader lock"
			case s.Phase != Joining && !s.Postgres.Promoted:
				return false, "this agent did not promote it"
			}
			// An armed primary was admitted when its agent made it writable.
			if verdict, why := s.mayLead(succession.Adopting); verdict != succession.Admit && !s.Keeper.Armed {
				return false, why
			}
			return true, "a primary is running here, and this member holds the confirmed leader lock"
		},
		do: func(e *effects) {
			e.resetWork()
			e.arm()
		},
		status: leaderStatus,
	}
}

// joiningRunningRules handle a PostgreSQL that is already running, as after a restart of the agent.
func joiningRunningRules() []rule {
	return []rule{
		{
			id: "confirm", when: (*State).lockUnconfirmed,
			do: func(e *effects) { e.rereadLock() },
		},
		resumeRule(),
		adoptRule(),
		{
			id: "acquire-for-running-primary", when: func(s *State) (bool, string) {
				switch {
				case !s.primaryUp():
					return false, "no primary runs here"
				case !s.lockFree() || s.Store.DownSince != 0:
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
			id: "still-starting", when: func(s *State) (bool, string) {
				return s.postgresUnresponsive()
			},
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
			do: func(e *effects) { e.beginRevival() },
		},
		{
			id: "rejoin", trigger: RejoinNeeded,
			when: func(s *State) (bool, string) {
				return s.otherLeads(), "leader is " + orNone(string(s.leader().Name))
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
				e.Postgres.Wrote = e.Postgres.Wrote || e.pg().Data.WasPrimary() && !e.pg().Data.Standby
				e.operate(StartStandby{Upstream: e.keptUpstream()})
			},
			status: says("starting as a secondary"),
		},
	}
}

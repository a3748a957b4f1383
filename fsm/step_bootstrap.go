package fsm

import "github.com/pgregent/regent/events"

// claimFailed is Patroni's line for a member that didn't get to create the cluster.
const claimFailed = "failed to acquire initialize lock"

func (b *BootstrapWork) reset() { *b = BootstrapWork{} }

func (b *BootstrapWork) beginClaim() { *b = BootstrapWork{Stage: bootClaim} }

func (b *BootstrapWork) beginInitdb() { b.Stage = bootInitdb }

func (b *BootstrapWork) readBeforeRetry(failed events.Instant) { b.ReadFirst = failed }

// bootstrappingRules create a cluster: run initdb, take the leader key, start the primary under the lease (S3), create
// the roles, and record the system identifier. The lease comes before the first writable start, so that the server is
// fenced even if the bootstrapping agent hangs.
func bootstrappingRules() []rule {
	writable := func(s *State) bool {
		switch s.Boots.Stage {
		case bootStart, bootRoles, bootRecord:
			return true
		default:
			return s.primaryUp() // this agent did not start it
		}
	}
	rules := append([]rule{shutdownRule(), overtakenRule(), foreignRule()}, mustHold(writable)...)
	return append(rules,
		rule{
			id: "failed", trigger: BootstrapFailed,
			when: func(s *State) (bool, string) {
				switch {
				case s.Boots.Why == "":
					return false, "no step has failed"
				case s.observationOutdated():
					return false, "checking the state of PostgreSQL after the failed step"
				}
				return true, s.Boots.Stage.words() + " failed: " + s.Boots.Why
			},
			do: func(e *effects) {
				e.beginStop(1, "Failed to bootstrap cluster: "+e.Boots.Stage.words()+": "+e.Boots.Why)
			},
			status: func(s *State) string {
				if !dataDirEmpty(s) {
					return "failed to bootstrap the cluster; the next start goes on with the data that is there"
				}
				return "removing initialize key after failed attempt to bootstrap the cluster"
			},
		},
		rule{
			id: "recorded", trigger: Bootstrapped,
			when: func(s *State) (bool, string) {
				mine := s.pg().Data.SystemID
				recorded := s.Boots.Stage == bootRecord && mine.Valid() && s.view().Initialize.SystemID == mine
				return reasonFor(s.Boots.Stage == bootDone || recorded, "step: "+string(s.Boots.Stage),
					"the cluster is still being created, step: "+string(s.Boots.Stage))
			},
			do:     func(e *effects) { e.Boots = BootstrapWork{Stage: bootDone} },
			status: says("initialized a new cluster"),
		},
		rule{
			id: "working", when: func(s *State) (bool, string) {
				return true, "creating the cluster, step: " + string(s.Boots.Stage)
			},
			do:     func(e *effects) { e.advanceBootstrap() },
			status: says("bootstrap in progress"),
		},
	)
}

// resumeRule continues a bootstrap that was interrupted by the loss of the lease or by the agent's exit. The claim is
// still this member's, so no other member may create the cluster. Without this rule the others would wait for ever, or
// a cluster without its roles would be recorded.
func resumeRule() rule {
	return rule{
		id: "resume-bootstrap", trigger: InitializeClaimed,
		when: func(s *State) (bool, string) {
			i := s.view().Initialize
			ownClaim := i.Version != 0 && i.SystemID == "" && i.By == s.Self
			primarysData := s.pg().Data.Content == events.DataCluster && !s.pg().Data.Standby
			switch {
			case !ownClaim || s.Boots.Stage == bootDone:
				return false, "no bootstrap of this member was interrupted"
			case !primarysData || s.otherLeads() || s.ReadOnly():
				return false, "the interrupted bootstrap can't be continued"
			case s.pg().Running && !(s.primaryUp() && s.mayActAsLeader()):
				return false, "PostgreSQL is running, but not as a primary under the leader lock"
			default:
				return true, "this member had claimed the right to create the cluster, and has its data: continuing the bootstrap"
			}
		},
		do: func(e *effects) {
			e.Boots = BootstrapWork{Stage: bootAcquire, Claim: e.view().Initialize.Version}
			if e.primaryUp() {
				e.Boots.Stage = bootRoles
				e.arm()
			}
		},
		status: says("trying to bootstrap a new cluster"),
	}
}

func (e *effects) advanceBootstrap() {
	switch e.Boots.Stage {
	case bootAcquire:
		switch {
		case e.ReadOnly():
			e.Boots.Why = e.whyReadOnly()
		case e.mayActAsLeader() && e.syncKeyUnclaimed():
			e.writeSync(WriteSync{})
		case e.mayActAsLeader():
			e.Boots.Stage = bootStart
			e.startPrimary()
		case e.Store.Read < e.Boots.ReadFirst:
			e.readStore()
		case e.otherLeads():
			e.Boots.Why = "the leader lock was taken by " + string(e.leader().Name)
		case !e.holdsLock() && !e.lockAwaitsRenewal() && !e.configShared():
			// As with Patroni, the config key must exist before there is a leader.
			e.once(WriteConfig{JSON: e.Settings.BootstrapConfig})
		case e.Lease.ID != "" && !e.holdsLock() && !e.lockAwaitsRenewal():
			e.acquire()
		}
	case bootRoles:
		if !e.operationRuns() {
			e.operate(PostBootstrap{})
		}
	case bootRecord:
		if sys := e.pg().Data.SystemID; sys.Valid() {
			if !e.configShared() {
				e.once(WriteConfig{JSON: e.Settings.BootstrapConfig})
			}
			if e.Store.Read < e.Boots.ReadFirst {
				e.readStore()
			} else {
				e.once(WriteInitialize{SystemID: sys, Version: e.Boots.Claim})
			}
		} else {
			e.once(ObservePostgres{})
		}
	}
}

// configShared reports whether the dynamic configuration no longer has to be written.
func (s *State) configShared() bool {
	return s.Boots.Shared || s.view().Config.Version != 0 || s.Settings.BootstrapConfig == ""
}

// configTries is how often the write of the dynamic configuration is tried before the leader key is taken without it. A
// reachable store may still reject it, for example because it is too long.
const configTries = 3

// outcomeConfig applies the outcome of WriteConfig during a bootstrap. A refusal means that the key exists.
func (e *effects) outcomeConfig(ev events.ActionFinished) {
	if e.Phase != Bootstrapping {
		return
	}
	e.Boots.Tries++
	e.Boots.Shared = ev.Class == events.Done || ev.Class == events.Refused || e.Boots.Tries >= configTries
	if !e.Boots.Shared {
		e.Boots.ReadFirst = e.Now // it may be there, and the store may be away
	}
}

// startPrimary starts PostgreSQL writable under the lease, if this member may lead (S61). If not, the phase sees a start
// that failed.
func (e *effects) startPrimary() {
	if !e.mayLeadBy(e.wayToServe()) {
		return
	}
	e.Postgres.Promoted, e.Keeper.Armed = true, true
	e.Keeper.Sent, e.Keeper.Revision = e.leaseDeadline(), e.fence().Revision
	data := e.dataToServe()
	e.operate(StartPrimary{Fence: e.fence(), Data: data.ID, Reach: data.LSN})
}

func (e *effects) outcomeBootstrap(ev events.ActionFinished) {
	done := ev.Class == events.Done
	if ev.Action == (ClaimInitialize{}).Kind() {
		if done {
			e.Boots.Claim = ev.Result.Revision
		} else {
			e.Boots = BootstrapWork{}
			e.Rejoin.holdUntil(e.Now.Add(e.Settings.LoopWait / 2))
			e.Rejoin.explain(claimFailed)
			e.readStore()
		}
		return
	}
	if e.Phase != Bootstrapping {
		return
	}
	switch theirs := e.view().Initialize.SystemID; {
	case done:
	case ev.Action != (WriteInitialize{}).Kind():
		e.Boots.Why = ev.Why
	case ev.Class == events.Refused && theirs.Valid() && theirs != e.pg().Data.SystemID:
		e.Boots.Why = "another member has created the cluster meanwhile"
	case ev.Class == events.Refused:
		// An earlier attempt with an unknown outcome may have succeeded.
		e.Boots.ReadFirst = e.Now
	}
	if done {
		e.Boots.Stage = e.Boots.Stage.next()
	}
}

package fsm

import "github.com/pgregent/regent/events"

// This file creates a cluster: it claims the initialize key, and takes the steps from initdb to the recorded system identifier.

// BootstrapWork is how far the creation of a cluster is.
type BootstrapWork struct {
	Stage BootStage `json:"stage,omitempty"`
	// Claim is the version of the initialize key as claimed.
	Claim events.Revision `json:"claim,omitempty"`
	// Shared is set once the dynamic configuration is in the store, or has been left for later after too many Tries.
	Shared bool `json:"shared,omitempty"`
	Tries  int  `json:"tries,omitempty"`
	// ReadFirst is when a write failed. The store is read before the next attempt.
	ReadFirst events.Instant `json:"read_first,omitempty"`
	Why       string         `json:"why,omitempty"` // of a failure
}

// MemberGone is when a member's key was first seen missing.
type MemberGone struct {
	Name events.NodeName `json:"name"`
	At   events.Instant  `json:"at"`
}

// claimFailed is Patroni's line for a member that didn't get to create the cluster.
const claimFailed = "failed to acquire initialize lock"

func (b *BootstrapWork) reset() { *b = BootstrapWork{} }

func (b *BootstrapWork) beginClaim() { *b = BootstrapWork{Stage: bootClaim} }

func (b *BootstrapWork) finish() { *b = BootstrapWork{Stage: bootDone} }

func (b *BootstrapWork) beginInitdb() { b.Stage = bootInitdb }

func (b *BootstrapWork) readBeforeRetry(failed events.Instant) { b.ReadFirst = failed }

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
			e.Boots.Why = "the leader lock was taken by " + e.leaderName()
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

func (e *effects) outcomeBootstrap(ev events.ActionFinished) {
	done := ev.Class == events.Done
	if ev.Action == (ClaimInitialize{}).Kind() {
		if done {
			e.Boots.Claim = ev.Result.Revision
		} else {
			e.Boots.reset()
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

// noteGone records since when the key of the bootstrapping member has been missing (S17).
func (s *State) noteGone() {
	by := s.view().Initialize.By
	var gone []MemberGone
	if by != "" && s.view().Initialize.SystemID == "" {
		if _, alive := s.view().Member(by); !alive {
			at := s.Now
			for _, g := range s.Gone {
				if g.Name == by {
					at = g.At
				}
			}
			gone = []MemberGone{{Name: by, At: at}}
		}
	}
	s.Gone = gone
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

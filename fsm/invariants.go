package fsm

import (
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/fsm/succession"
)

// Violations checks one step against the invariants. Every test and simulation that steps the state machine calls it,
// and the agent counts what it finds.
func Violations(before, after State, d Decision) []string {
	var out []string
	bad := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	if d.Refused {
		bad("refused: %s in phase %s (%s)", d.Trigger, d.From, d.Reason.Text)
	}
	ops := 0
	for _, o := range d.Actions {
		if Operation(o.Action) {
			ops++
		}
		out = append(out, Forbids(&before, &after, o.Action)...)
	}
	if ops > 1 {
		bad("%d PostgreSQL operations are ordered in one step", ops)
	}
	if d.Trigger == BeliefEnding && demotedEarly(&before, &after, d.At) {
		bad("demoted %s before the stop budget begins", before.fenceAt().Sub(d.At))
	}
	if unarmedLeader(&after) && !d.Fired() {
		bad("the leader's primary has no fence deadline, and neither maintenance mode nor a setting explains that")
	}
	if unprotectedPrimary(&after) && !d.Fired() {
		bad("in phase %s a primary runs without a valid lease, and is not being stopped", after.Phase)
	}
	if after.Phase != Stopped && after.Settings.LoopWait > 0 && after.Timer.At <= after.Now {
		bad("in phase %s no timer is set, so the state machine may never wake up", after.Phase)
	}
	if after.Op != nil && !after.inFlightID(*after.Op) {
		bad("operation %s is noted, and not in flight", after.Op.Kind)
	}
	return out
}

// demotedEarly reports whether a member that stops for the end of its lease could still have relied on that lease.
func demotedEarly(before, after *State, at events.Instant) bool {
	sameLease := before.Lease.ID == after.Lease.ID && before.Lease.Trust == after.Lease.Trust
	sameInTarget := before.Move.Sent <= after.Move.Sent && before.Move.Lease == after.Move.Lease
	couldRely := before.holdsLock() && !before.lockAtRisk() && at.Before(before.fenceAt())
	return couldRely && sameLease && sameInTarget
}

// unarmedLeader reports whether the leader's primary needs a fence deadline, and its keeper has none (S3).
func unarmedLeader(s *State) bool {
	if !s.worksAsPrimary() || s.observationOutdated() {
		return false
	}
	needsDeadline := s.whyUnfenced() == "" && !s.InFlight(Disarm{})
	return needsDeadline && s.Keeper.Up && !s.Keeper.Armed
}

// Forbids returns the safety invariants that an action of the step violates. The agent does not carry such an action
// out (S61).
func Forbids(before, after *State, action Action) []string {
	out := syncViolations(before, after, action)
	bad := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	if action.traits().lease == makesWritable {
		if !after.mayActAsLeader() {
			bad("%s is ordered without a valid lease", action.Kind())
		}
		if why := after.whyReadOnly(); why != "" {
			bad("%s is ordered although %s", action.Kind(), why)
		}
	}
	switch a := action.(type) {
	case StartPrimary, Promote:
		if after.Postgres.Known && after.dataOfOtherCluster() {
			bad("%s is ordered on another cluster's data", action.Kind())
		}
	case AcquireLeader:
		out = append(out, acquiredDuringMigration(after, a)...)
		if p := after.Failsafe.Promise; after.Now < p.Until && !after.holdsLock() {
			bad("acquire-leader is ordered although %s has this member's promise", p.To)
		}
	case SeizeLeader:
		if after.Failsafe.Binds(after.Now) {
			bad("seize-leader is ordered although %s has this member's promise", after.Failsafe.Promise.To)
		}
	case HandOver, ReleaseLeader:
		h, handsOver := action.(HandOver)
		if handsOver && h.Config != after.view().Config.Stored() {
			bad("hand-over is not guarded by the config key that was read")
		}
		// The key may go to this member's own next lease, or when only the server's last processes are left (S15). A standby
		// may release a key that it has not used.
		lastProcesses := after.Demote.Shut && after.doing(Stop{})
		keepsKey := handsOver && h.To == after.Self
		unusedKey := after.lockOutdated() != "" && !after.primaryUp()
		harmless := keepsKey || lastProcesses || unusedKey
		mayWrite := after.pg().Running && !after.Demote.Killed && !dataDirEmpty(after) // a killed process never runs again (S1)
		if mayWrite && !harmless && !after.pauseConfirmed() {
			bad("%s is ordered while PostgreSQL runs", action.Kind())
		}
	}
	return out
}

// acquiredDuringMigration checks an AcquireLeader against ADR 0024. It must not be ordered while a DCS migration bars it, and
// must be guarded by the config key that was read. If it relies on synchronous mode being off, the guard may instead be
// the version that says so. If the two differ, the store refuses it.
func acquiredDuringMigration(s *State, a AcquireLeader) []string {
	var out []string
	off := s.view().Sync.Leader != "" && !s.Settings.Sync && a.Config == s.Settings.ConfigVersion
	if a.Config != s.view().Config.Stored() && !off {
		out = append(out, "acquire-leader is not guarded by the config key that was read")
	}
	if why := succession.MoveBars(s.view().Move); why != "" && !s.holdsLock() {
		out = append(out, "acquire-leader is ordered although "+why)
	}
	return out
}

// unprotectedPrimary reports whether PostgreSQL accepts writes without a valid lease, and is not being stopped. A
// primary that the agent finds at its start is exempt until everything has been observed.
func unprotectedPrimary(s *State) bool {
	if !s.primaryUp() || s.observationOutdated() {
		return false
	}
	if s.mayActAsLeader() || s.pauseConfirmed() { // in maintenance mode a primary outlives its lease (S11)
		return false
	}
	switch s.Phase {
	case Init:
		return s.Keeper.Up && !s.Keeper.Armed && s.phaseAge() >= s.Settings.TTL
	case Stopped:
		return false
	case Joining:
		waits, _ := s.lockUnconfirmed()
		mayTakeLock := s.lockFree() && !s.storeDown()
		return !waits && !mayTakeLock && s.pg().Data.SystemID == s.view().Initialize.SystemID
	case Demoting, Stopping:
		return s.Demote.Stage != demoteStop
	default:
		return true
	}
}

func (s *State) inFlightID(f Flight) bool {
	return slices.ContainsFunc(s.Flight, func(x Flight) bool { return x.ID == f.ID })
}

// syncViolations finds an action that must never be ordered in synchronous mode, because it would let a member lead
// that lacks acknowledged commits.
func syncViolations(before, after *State, action Action) (out []string) {
	bad := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	switch a := action.(type) {
	case WriteSync:
		switch c, leading := quorum.OfKey(a.Key(after.Self)), before.Phase == Leading || after.Phase == Leading; {
		case a.History.Fork != 0 && after.standbyUp():
			passed, level := quorum.OfKey(quorum.Passed(after.syncKey(), after.Self)), after.heirs().Level
			if !passed.Implies(c) && !(quorum.Claim{Standbys: level, Need: len(level)}).Implies(c) {
				bad("the sync key is to name %s, which may lack earlier commits", c)
			}
		case leading && !after.quorum().Bears(c):
			bad("the sync key is to name %s, which commits are not known to wait for", c)
		case !leading && len(a.Standbys) > 0 && !after.stoppedUnpromoted():
			bad("in phase %s the sync key is to name %v", before.Phase, a.Standbys)
		}
	case SetSyncNames:
		next := quorum.OfNames(a.Sync)
		blocks := a.Sync.Text() == events.SyncHolder // no commit is acknowledged then
		if key := quorum.OfKey(after.syncKey()); !next.Implies(key) && !blocks {
			bad("commits are not to wait for %s any more, which the sync key names", key)
		}
		if waits := quorum.OfNames(events.ReadSyncNames(after.pg().SyncNames)); !after.syncKeySettled() && !next.Implies(waits) {
			bad("commits are not to wait for %s any more, which a write under way may name", waits)
		}
	case SeizeLeader:
		if why := after.takeover().Bars(); why != "" || !after.race().Elected() {
			bad("the leader lock is to be taken before its lease ends, without the votes or although %s", why)
		}
	case Follow:
		l, _ := after.view().Member(after.leader().Name)
		followsPrimary := a.Upstream != nil && a.Upstream.Name == l.Name && l.IsPrimary()
		if after.mayHaveVoted() && followsPrimary {
			bad("%s is to be followed against a promise", l.Name)
		}
	case Promote:
		k := after.syncKey()
		fromFirstCommit := a.Sync != nil && (a.Verify || a.Sync.Hold)
		waits := fromFirstCommit && quorum.OfNames(*a.Sync).Implies(quorum.OfKey(k))
		blocks := a.Sync != nil && a.Sync.Text() == events.SyncHolder && k.History.Fork != 0 // which keeps an inherited key true
		keptTrue := len(k.Standbys) == 0 || waits || blocks
		claimed := quorum.Same(k.Leader, after.Self) && keptTrue
		if after.Settings.Sync && !claimed {
			bad("PostgreSQL is to be promoted while the sync key lets %v lead", append(k.Standbys, k.Leader))
		}
	case AcquireLeader:
		operatorDecides := after.pauseConfirmed() || after.request().Candidate == after.Self
		if !after.syncKeyBinds() || operatorDecides || after.Phase == Bootstrapping {
			break
		}
		if hasAll := after.inSyncKey(after.Self) && (after.race().Complete() || after.race().Elected()); !hasAll {
			bad("the leader lock is to be taken, and by the sync key this member may lack what was acknowledged")
		}
	}
	return out
}

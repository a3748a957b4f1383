package fsm

import (
	"fmt"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// syncViolations finds an action that must never be ordered in synchronous mode, because it would let a member lead
// that lacks acknowledged commits.
func syncViolations(before, after *State, action Action) (out []string) {
	bad := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	switch a := action.(type) {
	case WriteSync:
		if c := quorum.OfKey(events.Sync{Standbys: a.Standbys, Quorum: a.Quorum}); before.Phase == Leading && !after.quorum().Bears(c) {
			bad("the sync key is to name %s, which commits are not known to wait for", c)
		}
		if before.Phase != Leading && len(a.Standbys) > 0 && !after.unpromoted() {
			bad("in phase %s the sync key is to name %v", before.Phase, a.Standbys)
		}
	case SetSyncNames:
		next := quorum.OfNames(a.Sync)
		if key := quorum.OfKey(after.syncKey()); !next.Implies(key) {
			bad("commits are not to wait for %s any more, which the sync key names", key)
		}
		if waits := quorum.OfNames(events.ReadSyncNames(after.pg().SyncNames)); !after.settled() && !next.Implies(waits) {
			bad("commits are not to wait for %s any more, which a write under way may name", waits)
		}
	case SeizeLeader:
		if why := after.takeover().Bars(); why != "" || !after.race().Elected() {
			bad("the leader lock is to be taken before its lease ends, without the votes or although %s", why)
		}
	case Follow:
		if l, _ := after.view().Member(after.leader().Name); after.abstains() && a.Upstream != nil && a.Upstream.Name == l.Name &&
			l.IsPrimary() {
			bad("%s is to be followed against a promise", l.Name)
		}
	case Promote:
		k := after.syncKey()
		if after.Settings.Sync && (!quorum.Same(k.Leader, after.Self) || len(k.Standbys) > 0) {
			bad("PostgreSQL is to be promoted while the sync key lets %v lead", append(k.Standbys, k.Leader))
		}
	case AcquireLeader:
		if after.syncActive() && !after.paused() &&
			!(after.inSync(after.Self) && (after.race().Complete() || after.race().Elected())) &&
			after.request().Candidate != after.Self && after.Phase != Bootstrapping {
			bad("the leader lock is to be taken, and by the sync key this member may lack what was acknowledged")
		}
	}
	return out
}

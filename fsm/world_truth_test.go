package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
)

// Violations checks a step by the member's own state, and with the predicates that the rules use too. So it misses a mistake
// in such a predicate. The checks in this file give a second opinion. They use only what is true in the world: the servers'
// WAL, the keys in the store, and the leases and promises that were really given. They call no function of the product.

// record is what has really happened to a member, whatever its agent remembers.
type record struct {
	// reached has the furthest position that its server has had on each timeline.
	reached []written
	// covered is when the last of the leases and promises that it has got ends.
	covered events.Instant
	// promised is until when it has promised another member not to lead.
	promised events.Instant
}

func (n *node) notePosition() {
	switch last, p := len(n.reached)-1, n.pg; {
	case last >= 0 && n.reached[last].branch == p.branch:
		n.reached[last].lsn = max(n.reached[last].lsn, p.lsn)
	case p.branch != nil:
		n.reached = append(n.reached, written{branch: p.branch, lsn: p.lsn})
	}
}

// cover notes a lease or a promise that begins now.
func (n *node) cover(ttl time.Duration) { n.covered = max(n.covered, n.w.now.Add(ttl)) }

// hasHad reports whether the member's server has or had the commit. The sync key vouches for no data that was replaced
// since (S36).
func (n *node) hasHad(commit written) bool {
	return n.pg.has(commit) || slices.ContainsFunc(n.reached, func(r written) bool {
		return (&server{branch: r.branch, lsn: r.lsn}).has(commit)
	})
}

// stored reads this member's store, also while the member can't.
func (n *node) stored() events.ClusterView {
	v, _ := n.w.view(n.home().Client("truth"))
	return v
}

// needed is on how many standbys the sync key says that each commit is.
func needed(key events.Sync) int { return max(len(key.Standbys)-key.Quorum, 0) }

// checkClaim fails if more standbys of the sync key lack an acknowledged commit than its quorum allows (S30, S72). A
// failover could then elect one of them.
func (w *world) checkClaim(key events.Sync, commit written) {
	// No agent can make the first commits wait for a standby if PostgreSQL is too old, or if it was promoted by hand.
	if w.old || commit.branch.byHand {
		return
	}
	lacking := 0
	for _, name := range key.Standbys {
		if !w.node(name).hasHad(commit) && name != w.impostor {
			lacking++
		}
	}
	if lacking > key.Quorum {
		w.fail("the sync key of %s is false: %d of %v lack what %s acknowledged, up to %d of timeline %d, and the quorum is %d",
			key.Leader, lacking, key.Standbys, commit.by, commit.lsn, commit.branch.number, key.Quorum)
	}
}

// checkOrdered checks an action when it is ordered.
func (n *node) checkOrdered(action Action) {
	switch a := action.(type) {
	case StartPrimary:
		n.checkMayWrite(a.Fence)
	case Promote:
		n.checkMayWrite(a.Fence)
	case ExtendFence:
		n.checkDeadline(a.Fence)
	}
}

// checkMayWrite checks an order that makes the server writable.
func (n *node) checkMayWrite(f Fence) {
	n.checkDeadline(f)
	if n.w.now >= n.covered {
		n.w.fail("%s is to accept writes without a lease", n.name)
	}
	if f.Revision == 0 && !n.set.Pause && !n.set.FencingOff {
		n.w.fail("%s is to accept writes without a fence", n.name)
	}
}

// checkDeadline fails if the keeper would let a primary run when the store may have given the lock to another member (S6, S12).
func (n *node) checkDeadline(f Fence) {
	if f.Deadline > n.covered && n.aloneInFailsafeKey() {
		n.cover(n.granted)
	}
	if f.Deadline > n.covered {
		n.w.fail("the fence of %s is %s later than the end of its lease", n.name, f.Deadline.Sub(n.covered))
	}
}

// aloneInFailsafeKey reports whether the failsafe key lets no other member lead. Then there is nobody to ask for a promise.
func (n *node) aloneInFailsafeKey() bool {
	members := n.stored().Failsafe.Members
	return len(members) == 1 && members[0].Name == n.name
}

// checkWritten checks a transaction that the store has just accepted.
func (n *node) checkWritten(action Action) {
	switch a := action.(type) {
	case AcquireLeader:
		n.checkLockTaken()
	case SeizeLeader:
		n.checkLockTaken()
		n.checkKeyWritten()
	case WriteSync:
		n.checkKeyWritten()
	case ReleaseLeader:
		n.checkLockGivenUp()
	case HandOver:
		if a.To != n.name {
			n.checkLockGivenUp()
		}
	}
}

func (n *node) checkKeyWritten() {
	key := n.stored().Sync
	for _, commit := range n.w.safe {
		n.w.checkClaim(key, commit)
	}
}

// checkLockTaken checks a member that has taken the leader key. A primary that has run all along may take it again at any time.
func (n *node) checkLockTaken() {
	if n.pg.writable() {
		return
	}
	if n.w.now < n.promised {
		n.w.fail("%s takes the leader lock against its promise", n.name) // S12
	}
	if move := n.stored().Move; move != nil && move.Phase != events.MoveSettled {
		n.w.fail("%s takes the leader lock during a DCS migration", n.name) // S59
	}
}

// checkLockGivenUp fails if the leader key is free for others while the former leader's primary accepts writes (S1, S15).
func (n *node) checkLockGivenUp() {
	if p := n.pg; p.writable() && p.armed.Revision != 0 && !n.set.Pause {
		n.w.fail("%s has given up the leader lock, and still accepts writes", n.name)
	}
}

// The primary dies while one standby lags. The successor must not write a sync key that vouches for that standby.
func TestTheSuccessorsKeyVouchesForNoStandbyThatLags(t *testing.T) {
	for seed := range 4 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := syncWorld(t, seed, 3+seed%2, modes{count: 1, quorum: true}, "2s", 0)
			roles := w.byRole()
			for _, n := range roles[2:] {
				n.pg.slow = w.now.Add(time.Hour)
			}
			w.run(200*time.Millisecond, nil)
			roles[0].powerOff()
			w.expect("a successor", roles[1].pg.writable)
		})
	}
}

// The primary loses the store, and later the other members too. They see a free lock, and must wait for their promises to end.
func TestAPromiseBindsUntilItsEnd(t *testing.T) {
	w, primary, others := w3(t, 1)
	w.setOffline(primary, true)
	w.run(6*time.Second, nil)
	primary.powerOff()
	w.expect("a successor", func() bool { return others[0].pg.writable() || others[1].pg.writable() })
}

// The leader dies when a DCS migration has just been asked for. The others must not race until they could cancel the migration.
func TestNobodyLeadsUnderTheMarkerOfAMigration(t *testing.T) {
	w := newWorld(t, 1, 3, args{})
	w.calm = true
	w.expect("a cluster", w.healthy)
	w.primary().powerOff()
	w.command()
	writable := w.store.Inject(mem.Fault{Op: mem.OpCommit, Key: dcs.KeyConfig, Kind: mem.Refuse, Times: 1e6})
	w.run(10*time.Second, nil)
	writable()
	w.expect("a successor", func() bool { return w.primary() != nil })
}

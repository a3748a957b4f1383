package live

import (
	"context"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

// writeAfterThaw limits how long a client that stayed connected writes to a thawed primary. A primary that was replaced
// rejects the client within a few hundredths of a second.
const writeAfterThaw = 500 * time.Millisecond

// freezeNode suspends all processes of a member. If the member is a primary, a client stays connected and writes as
// soon as it is thawed. That measures how long a replaced primary still accepts writes. The regular writers cannot
// measure it, because they time out and disconnect.
func freezeNode(ctx context.Context, r *run, n *sandbox.Node) error {
	var stale *workload.Stale
	if r.load.Watcher.Roles()[n.Name()] == workload.Primary {
		r.frozenPrimaries++
		// If the connection fails, freeze anyway. The result then shows that this thaw was not measured.
		stale, _ = workload.OpenStale(ctx, r.load.Origin, n.Name(), n.DSN())
	}
	f, err := n.Freeze(sandbox.Whole)
	if err != nil {
		if stale != nil {
			stale.Close()
		}
		return err
	}
	interval := workload.Freeze{Node: n.Name(), From: r.now()}
	thawed := r.writeUntilRefused(stale)
	r.frozen[frozenPart{n, sandbox.Whole}] = func() {
		interval.To = r.now()
		f.Thaw()
		r.freezes = append(r.freezes, interval)
		thawed()
	}
	return nil
}

// recordServerFreeze records how long the processes of a member's PostgreSQL stay stopped, until they are thawed or
// killed.
func (r *run) recordServerFreeze(n *sandbox.Node, pids []int) {
	m := &workload.Freeze{Node: n.Name(), From: r.now()}
	r.serverFreezes = append(r.serverFreezes, m)
	r.work.Go(func() {
		for slices.ContainsFunc(pids, n.Stands) && sandbox.Pause(r.over, pollEvery) == nil {
		}
		m.To = r.now()
	})
}

// writeUntilRefused makes the client write until the server refuses. Call the returned function at the thaw. The client
// then has writeAfterThaw left.
func (r *run) writeUntilRefused(stale *workload.Stale) (thawed func()) {
	if stale == nil {
		return func() {}
	}
	ctx, stop := context.WithCancel(r.over)
	r.stale = append(r.stale, stale)
	r.work.Go(func() {
		defer stop()
		defer stale.Close()
		stale.Press(ctx)
	})
	return func() {
		r.work.Go(func() {
			defer stop()
			_ = sandbox.Pause(ctx, writeAfterThaw) // also ends with the script
		})
	}
}

// frozenPart is the key of the function that thaws it.
type frozenPart struct {
	node *sandbox.Node
	part sandbox.Part
}

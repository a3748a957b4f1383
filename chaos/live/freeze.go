package live

import (
	"context"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/lab/history"
	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/workload"
)

// pressAfterThaw is for how long a client that stayed presses a thawed primary at most. One that
// was replaced refuses it within the first hundredths of a second.
const writeAfterThaw = 500 * time.Millisecond

// freezeNode suspends a whole member. A client that was connected when a primary fell asleep is
// still there when it wakes up, and writes on at once: that measures for how long a primary that
// was replaced in its sleep takes writes. The writers of the load have deadlines, and are gone.
func freezeNode(ctx context.Context, r *run, n *sandbox.Node) error {
	var stale *workload.Stale
	if r.lab.load.Watcher.Roles()[n.Name()] == history.Primary {
		r.frozenPrimaries++
		// One that takes no client now is frozen all the same; the figures say that nobody measured.
		stale, _ = workload.OpenStale(ctx, r.lab.load.Origin, n.Name(), n.DSN())
	}
	f, err := n.Freeze(sandbox.Whole)
	if err != nil {
		if stale != nil {
			stale.Close()
		}
		return err
	}
	interval := history.Freeze{Node: n.Name(), From: r.now()}
	thawed := r.writeUntilRefused(stale)
	r.frozen[string(sandbox.Whole)+" "+n.Name()] = func() {
		interval.To = r.now()
		f.Thaw()
		r.freezes = append(r.freezes, interval)
		thawed()
	}
	return nil
}

// mute notes for how long all processes of a member's PostgreSQL stand still: until they are thawed, or killed.
func (r *run) recordServerFreeze(n *sandbox.Node, pids []int) {
	m := &history.Freeze{Node: n.Name(), From: r.now()}
	r.serverFreezes = append(r.serverFreezes, m)
	r.work.Go(func() {
		for slices.ContainsFunc(pids, n.Stands) && sandbox.Pause(r.over, pollEvery) == nil {
		}
		m.To = r.now()
	})
}

// press has the client write until it is refused. The function that it returns is to be called at
// the thaw, from when on its time is short.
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
			_ = sandbox.Pause(ctx, writeAfterThaw) // the story's end is as good
		})
	}
}

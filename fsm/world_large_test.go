package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// In a large world checkpoints, shutdowns, crash recovery, rewinds and copies take minutes: far longer than the lease
// and than every timeout.

// bulk is the WAL of a large write, which leaves buffers dirty.
const bulk = 4 * succession.LittleWAL

// long is how long a piece of work takes on a large database; on a small one no time.
func (w *world) long() time.Duration {
	if !w.large {
		return 0
	}
	return w.between(30*time.Second, 3*time.Minute)
}

// prepareStop is a checkpoint of a server that goes on serving.
func (n *node) prepareStop(o Ordered) {
	n.later(n.w.long(), func() {
		n.pg.redo = n.pg.lsn
		n.finished(o, events.Done, events.Result{})
	})
}

// stopSlowly shuts a large primary down, and reports whether it has handled the operation. Half of the time its
// standbys don't get its last commits. One shutdown in three becomes a crash, and half of those leave no known end of
// the WAL.
func (n *node) stopSlowly(o Ordered, over func()) bool {
	a, stops := o.Action.(Stop)
	w, p := n.w, n.pg
	if !w.large || !stops || a.Mode != "fast" || !p.writable() {
		return false
	}
	if p.lsn-p.redo > succession.LittleWAL {
		w.fail("%s is stopped without a checkpoint before", n.name)
	}
	if w.pick(2) == 0 {
		p.lsn += 10
		for _, other := range w.nodes {
			other.pg.slow = w.now.Add(time.Hour)
		}
	}
	w.lastWrites = append(w.lastWrites, written{by: n.name, branch: p.branch, lsn: p.lsn})
	p.ready = false
	pid, until := p.pid, w.now.Add(w.long())
	var work func()
	work = func() {
		if p.pid != pid || n.aborted == o.ID {
			w.fail("the shutdown of %s was cut short while it made progress", n.name)
		}
		if w.now < until {
			n.take(events.StopAdvanced{ID: o.ID})
			n.later(2*time.Second, work)
			return
		}
		var r events.Result
		switch w.pick(6) {
		case 0:
		case 1:
			r.EndLSN = p.lsn
		default:
			r.EndLSN = p.close()
		}
		p.die(true, false)
		r.Postgres = new(p.observe())
		n.finished(o, events.Done, r)
		over()
	}
	work()
	return true
}

func TestPlannedChangesOfALargeDatabaseLoseNothing(t *testing.T) {
	t.Parallel()
	seeds := 12
	if testing.Short() {
		seeds = 1
	}
	for _, seed := range chosenSeeds(seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, uint64(seed), 2+seed%2, args{"ttl": "30s", "loop_wait": "10s", "start_timeout": "240s"})
			w.calm = true
			if !w.run(time.Minute, w.healthy) {
				w.fail("no healthy cluster")
			}
			w.large = true
			for step := range 3 {
				w.changeByPlan(fmt.Sprint("step-", step))
				if !w.run(30*time.Minute, w.healthy) {
					w.fail("no healthy cluster after the change")
				}
				for _, row := range w.lastWrites {
					if !w.primary().pg.has(row) {
						w.fail("%s lacks what %s wrote up to %d", w.primary().name, row.by, row.lsn)
					}
				}
			}
		})
	}
}

// changeByPlan stops a primary with dirty buffers in one of the planned ways.
func (w *world) changeByPlan(id string) {
	n, stops := w.primary(), len(w.lastWrites)
	n.pg.redo = n.pg.lsn
	n.pg.lsn += bulk
	w.run(25*time.Second, nil) // until the members' keys tell of it
	kind, pid := w.pick(3), n.pg.pid
	switch kind {
	case 0:
		n.take(events.SwitchoverRequested{ID: id, From: n.name})
	case 1:
		n.take(events.RestartRequested{ID: id})
	default:
		n.off = true
		n.take(events.ShutdownRequested{By: "SIGTERM"})
	}
	if !w.run(time.Minute, func() bool { return n.s.InFlight(PrepareStop{}) }) {
		w.fail("%s runs no checkpoint", n.name)
	}
	if !w.run(10*time.Minute, func() bool { return n.pg.pid != pid }) || len(w.lastWrites) == stops {
		w.fail("%s was not shut down", n.name)
	}
	for _, member := range w.nodes {
		member.pg.slow = 0
	}
	if kind == 2 {
		w.run(w.between(time.Minute, 7*time.Minute), w.healthy) // often for longer than primary_start_timeout
		w.perform(n, "s")
	}
}

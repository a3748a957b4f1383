package fsm

import (
	"fmt"
	"testing"
	"time"
)

func TestTheEndOfMaintenanceModeKeepsTheOnlyPrimary(t *testing.T) {
	t.Parallel()
	const soon, expired = 100 * time.Millisecond, 12 * time.Second
	crashes := func(n *node) { n.pg.die(false, false) }
	for name, c := range map[string]struct {
		leader func(*node)
		resume time.Duration
		kept   bool
	}{
		"the leader's host is dead":     {(*node).powerOff, soon, true},
		"and its lock has expired":      {(*node).powerOff, expired, true},
		"its PostgreSQL is dead":        {crashes, soon, true},
		"it is still shutting down":     {func(n *node) { n.pg.close(); n.look() }, soon, true},
		"its host comes back":           {func(n *node) { n.powerOff(); n.w.after(time.Second, n.start) }, soon, true},
		"its agent comes back":          {func(n *node) { n.kill(); crashes(n); n.w.after(time.Second, n.start) }, soon, true},
		"it is alive":                   {func(*node) {}, soon, false},
		"it is alive without its agent": {(*node).kill, soon, false},
	} {
		for seed, mode := range []string{"asynchronous", "synchronous", "synchronous", "failsafe"} {
			t.Run(fmt.Sprint(name, ", ", mode, " ", seed), func(t *testing.T) {
				w := worldInMode(t, seed/3, mode)
				w.maintenance(true)
				w.run(time.Second, nil)
				stays := w.primary()
				old, promoted := stays, w.nodes[(stays.index+1+seed%2)%3]
				c.leader(old)
				promoted.promoteByHand()
				if c.kept {
					stays, w.safe = promoted, nil // the operator has chosen
				}
				pid := stays.pg.pid
				w.run(c.resume, nil)
				w.maintenance(false)
				w.run(time.Second, nil)
				if promoted.pg.writable() != c.kept {
					w.fail("the promoted server accepts writes: %t", !c.kept)
				}
				if c.kept && w.run(expired, old.pg.writable) {
					w.fail("the old primary was started again")
				}
				old.start()
				w.expect("a healthy cluster", func() bool { return w.healthy() && (!w.syncOn || w.inSync()) })
				w.run(time.Second, nil)
				if stays.pg.pid != pid || stays.pg.armed.Revision == 0 || stays.s.Settings.Pause {
					w.fail("%s was restarted, or has no deadline", stays.name)
				}
			})
		}
	}
}

func TestMaintenanceModeEndsThoughTheLockNeverPasses(t *testing.T) {
	t.Parallel()
	w := worldInMode(t, 1, "asynchronous")
	w.maintenance(true)
	w.run(time.Second, nil)
	promoted := w.nodes[(w.primary().index+1)%3]
	w.primary().powerOff()
	promoted.promoteByHand()
	w.run(time.Second, nil)
	w.maintenance(false)
	w.run(time.Second, nil)
	w.setOffline(promoted, true)
	promoted.pg.rogue = 0 // no other primary may run beside it
	w.run(2*promoted.set.TTL, nil)
	if promoted.pg.writable() {
		w.fail("it still accepts writes")
	}
}

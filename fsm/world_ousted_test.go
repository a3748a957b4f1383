package fsm

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// The store ends the lease of a healthy primary, as an operator's command does, and Consul now and then
// (docs/guarantees.md). The others find it running or restarting, and leave the key to the member that has all
// acknowledged commits.
func TestALeaseThatEndsEarlyCostsNoWrite(t *testing.T) {
	t.Parallel()
	for seed := range 20 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w, primary, _ := w3(t, uint64(8400+seed))
			w.run(w.between(0, 2*time.Second), nil)
			if err := primary.client.Revoke(context.Background(), primary.s.Lease.ID); err != nil {
				t.Fatal(err)
			}
			w.run(5*time.Second, func() bool { return !primary.pg.writable() })
			had := written{by: primary.name, branch: primary.pg.branch, lsn: primary.pg.lsn}
			if !w.run(10*time.Second, w.healthy) {
				w.fail("no healthy cluster afterwards")
			}
			if now := w.primary(); !now.pg.has(had) {
				w.fail("%s leads without what %s had acknowledged, up to %d", now.name, had.by, had.lsn)
			}
		})
	}
}

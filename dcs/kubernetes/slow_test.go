package kubernetes

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

const (
	defaultTTL  = 30 * time.Second
	slowRequest = 5*time.Second + time.Millisecond
)

// overloaded holds each request back while it is on, and drops it if the client gives up.
type overloaded struct {
	server
	on atomic.Bool
}

func (o *overloaded) drops(ctx context.Context) bool {
	return o.on.Load() && !routines.Pause(ctx, slowRequest)
}

func (o *overloaded) List(ctx context.Context, s selection) (layout.List, error) {
	if o.drops(ctx) {
		return layout.List{}, dcs.ErrUnavailable
	}
	return o.server.List(ctx, s)
}

func (o *overloaded) Write(ctx context.Context, resource string, p layout.Patch) (layout.Object, error) {
	if o.drops(ctx) {
		return layout.Object{}, dcs.ErrUnknown
	}
	return o.server.Write(ctx, resource, p)
}

func (w *world) overload() (leader, replica *Store) {
	slow := &overloaded{server: w.server}
	w.server, w.cancelsWrites = slow, true
	replica, leader = w.join("n2", "replica", forever), w.join("n1", "primary", defaultTTL)
	w.wait(time.Second)
	slow.on.Store(true)
	return leader, replica
}

func TestOnASlowServerRenewalsAndTransactionsLetEachOtherPass(t *testing.T) {
	simulated(true)(t, func(w *world) {
		leader, replica := w.overload()
		leads := []dcs.Guard{{Key: dcs.KeyLeader, Lease: "n1"}}
		var (
			renewals sync.WaitGroup
			newest   atomic.Int64 // when the last confirmed renewal was sent
		)
		defer renewals.Wait()
		ctx, stop := context.WithCancel(w.Context())
		defer stop()
		newest.Store(int64(leader.now()))
		renewals.Go(func() {
			for routines.Pause(ctx, defaultTTL/8) {
				renewals.Go(func() {
					sent := leader.now()
					if _, err := leader.Renew(ctx, "n1"); err != nil {
						return
					}
					age := leader.now().Sub(events.Instant(newest.Swap(max(newest.Load(), int64(sent)))))
					if age > events.Belief(defaultTTL)-events.StopBudget(defaultTTL) {
						w.Errorf("the primary was stopped: its last renewal was %v old", age)
					}
				})
			}
		})
		renewals.Go(func() { // the leader also publishes its position
			for routines.Pause(ctx, time.Second) {
				_, _ = leader.Commit(ctx, dcs.Txn{Guards: leads, Writes: []dcs.Write{put(dcs.KeyStatus, "{}")}})
			}
		})
		for i := range 10 {
			call, cancel := context.WithTimeout(ctx, 16*slowRequest)
			_, err := leader.Commit(call, dcs.Txn{
				Guards: leads,
				Writes: []dcs.Write{put(dcs.KeySync, fmt.Sprintf(`{"leader":"n1","sync_standby":"n%d"}`, i))},
			})
			cancel()
			w.must(err)
		}
		call, cancel := context.WithTimeout(ctx, 60*slowRequest)
		defer cancel()
		_, err := replica.Grant(call, "another", defaultTTL)
		w.must(err)
	})
}

func TestOnASlowServerADeadLeadersLockExpires(t *testing.T) {
	simulated(false)(t, func(w *world) {
		leader, replica := w.overload()
		w.must(leader.Close())
		w.must(w.renew(replica, "n2"))
		w.wait(defaultTTL)
		w.equal("locked", w.cluster(replica).Leader.Locked(), false)
	})
}

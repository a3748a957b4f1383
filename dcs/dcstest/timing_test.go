package dcstest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
)

// The model's timing must be within what was recorded of the real stores (testdata/timing). To record it again, set REGENT_TIMING to
// the absolute path of that directory, and run `go test -count=1 -p 1 -run ^TestTimingOf ./dcs/etcd3 ./dcs/consul`.
// By default the model is at their early edge: a lease ends at the first allowed moment, and watches and failover take
// no time. So its lease must end no earlier than a real lease's granted TTL, which a recording of a store that ends
// leases early would contradict. It must also end no later than any real lease did. With that store's Lateness set, the
// model must cover everything that was recorded.
func TestModelsTimingIsWithinTheRecorded(t *testing.T) {
	files, err := filepath.Glob("testdata/timing/*.json")
	if err != nil || len(files) < 2 {
		t.Fatalf("recordings of etcd and Consul are wanted, there are %v (%v)", files, err)
	}
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var real Timing
		if err := json.Unmarshal(content, &real); err != nil {
			t.Fatal(err)
		}
		t.Run(real.Backend, func(t *testing.T) {
			if len(real.Gone) < 3 || len(real.Watched) < 10 || len(real.Failover) < 3 || real.Granted <= 0 {
				t.Fatalf("the recording is incomplete: %+v", real)
			}
			if real.Granted > real.Asked || slices.Min(real.Gone) < real.Granted {
				t.Errorf("a lease was believed for longer than it was asked for, or lived: %+v", real)
			}
			asked := time.Duration(real.Granted) * time.Millisecond
			gone, watched, failover := modelTiming(t, asked, nil)
			if gone < asked || gone.Milliseconds() > slices.Min(real.Gone) {
				t.Errorf("the model's lease of %v ended after %v, the real ones after %v ms", asked, gone, real.Gone)
			}
			if watched.Milliseconds() > slices.Min(real.Watched) || failover.Milliseconds() > slices.Min(real.Failover) {
				t.Errorf("the model shows a write after %v and fails over in %v, slower than the real one: %+v", watched, failover, real)
			}
			late := mem.EtcdLateness
			if strings.HasPrefix(real.Backend, "consul") {
				late = mem.ConsulLateness
			}
			soonest, _, _ := modelTiming(t, asked, func(c *mem.Cluster) {
				c.EndLate(late, func(least, _ time.Duration) time.Duration { return least })
			})
			latest, _, _ := modelTiming(t, asked, func(c *mem.Cluster) {
				c.EndLate(late, func(_, most time.Duration) time.Duration { return most })
			})
			if soonest.Milliseconds() > slices.Min(real.Gone) || latest.Milliseconds() < slices.Max(real.Gone) {
				t.Errorf("the model's late leases of %v end after %v to %v, the real ones after %v ms", asked, soonest, latest, real.Gone)
			}
			t.Logf("a lease of %v: the model's ended after %v, real ones %v to %v ms; a watch: %v, real %v to %v ms; failover: %v, real %v to %v ms",
				asked, gone, slices.Min(real.Gone), slices.Max(real.Gone), watched, slices.Min(real.Watched), slices.Max(real.Watched),
				failover, slices.Min(real.Failover), slices.Max(real.Failover))
		})
	}
}

// modelTiming measures the model in the same way as the real stores, but on a manual clock, so the load on this host
// has no effect.
func modelTiming(t *testing.T, asked time.Duration, set func(*mem.Cluster)) (gone, watched, failover time.Duration) {
	t.Helper()
	now := events.Instant(0)
	cluster := mem.New(func() events.Instant { return now })
	if set != nil {
		set(cluster)
	}
	writer, watcher := cluster.Client("a"), cluster.Client("b")
	ctx := t.Context()
	// until moves the clock by milliseconds until the other client sees what is wanted.
	until := func(is func(dcs.View) bool) time.Duration {
		for began := now; ; now = now.Add(time.Millisecond) {
			v, err := watcher.View(ctx, dcs.Linearizable)
			if err == nil && is(v) {
				return now.Sub(began)
			}
			if now.Sub(began) > time.Hour {
				t.Fatal("the model never showed it")
			}
		}
	}
	put := func(w dcs.Write) {
		t.Helper()
		if _, err := writer.Commit(ctx, dcs.Txn{Writes: []dcs.Write{w}}); err != nil {
			t.Fatal(err)
		}
	}
	l, err := writer.Grant(ctx, "", asked)
	if err != nil || l.TTL != asked {
		t.Fatalf("%+v, %v", l, err)
	}
	put(dcs.Write{Key: "lease", Lease: l.ID})
	gone = until(func(v dcs.View) bool { _, there := v.Get("lease"); return !there })
	put(dcs.Put("watch", []byte("1")))
	watched = until(func(v dcs.View) bool { kv, _ := v.Get("watch"); return string(kv.Value) == "1" })
	cluster.Cut("a", true) // whose server is killed; the other client's goes on
	failover = until(func(v dcs.View) bool {
		_, err := watcher.Commit(ctx, dcs.Txn{Writes: []dcs.Write{dcs.Put("failover", fmt.Append(nil, now))}})
		return err == nil
	})
	return gone, watched, failover
}

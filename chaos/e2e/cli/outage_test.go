package cli

import (
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// The store loses its quorum, the primary stops, and its host is lost. When the store is back, the dead leader's key
// still exists, as if it had been running all along. The successor must still report the whole outage.
func TestAnOutageUnderASilentStoreIsToldWhole(t *testing.T) {
	l := startWith(t, sandbox.Options{TTL: 4 * time.Second, LoopWait: time.Second, RetryTimeout: time.Second})
	began := time.Now()
	w, _ := l.writes(began) // until the end: the successor measures up to the first write that it sees itself
	l.Must(w.Await(l.Ctx, 100, 0))
	var frozen []*sandbox.Frozen
	for _, n := range l.Standbys() {
		f, err := n.Freeze(sandbox.Agent)
		l.Must(err)
		frozen = append(frozen, f)
	}
	silent := time.Now()
	l.Await("a long silence, in which the primary stops", func() bool {
		return time.Since(silent) > 3*l.TTL() && l.health(l.Leader, "/primary") != 200
	})
	l.Must(l.Leader.KillNode())
	for _, f := range frozen {
		f.Thaw()
	}
	l.Must(w.Await(l.Ctx, 20, time.Since(began)))
	saw := w.Log().LongestGap(0, time.Since(began)).Length()
	next, err := l.AwaitPrimary(l.Ctx)
	l.Must(err)
	var told time.Duration
	defer func() { t.Logf("%s tells an outage of %s, the client saw %s", next.Name(), told, saw) }()
	l.Await("the metric", func() bool {
		samples, err := next.Metrics(l.Ctx)
		l.Must(err)
		if i := slices.IndexFunc(samples, func(s sandbox.Sample) bool { return s.Name == "regent_last_failover_outage_seconds" }); i >= 0 {
			told = time.Duration(samples[i].Value * float64(time.Second))
		}
		return (told - saw).Abs() <= 1500*time.Millisecond // on a busy machine
	})
}

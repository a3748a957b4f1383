package live

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// replayAll plays each chosen row as a subtest, by the rules of the tier. The rows must be on one store.
func replayAll(t *testing.T, o Options, want int) {
	t.Helper()
	if err := judge.SelfTest(); err != nil {
		t.Fatal(err)
	}
	o.grace, o.untimed = time.Minute, !testset.Timed()
	if !testset.All() && !testset.Stress() { // a busy host can let the shortest leases expire
		o.TTL, o.LoopWait, o.RetryTimeout = Modes.Timings(o.Stores[0])
		if o.Profile == nil { // whose tools log in as postgres
			o.setup = gateSetups[o.Stores[0]]
		}
	}
	all, err := o.scripts()
	pairs := o.plan(inEachLayout(all))
	if err != nil || len(pairs) != want {
		t.Fatalf("%d of %d rows are chosen: %v", len(pairs), want, err)
	}
	ctx, session := t.Context(), NewSession(o) // a cluster outlives its subtest
	for _, p := range pairs {
		t.Run(p.script.Name, func(t *testing.T) {
			r, passed := byTheRules(t, func() Result {
				r := session.play(ctx, p)
				r.line(t.Output())
				if r.Outcome != Kept { // also if a repeat passes
					if err := testset.Keep(t.Name(), o.Dir); err != nil {
						t.Log(err)
					}
				}
				return r
			})
			if !passed {
				tails(t, r)
				t.Error(r.Outcome)
				for _, why := range r.Why {
					t.Log(why)
				}
			}
		})
	}
	if err := session.Close(false); err != nil {
		t.Error(err)
	}
}

// byTheRules plays a row, and once more if it was only late.
func byTheRules(t *testing.T, play func() Result) (r Result, passed bool) {
	r = play()
	if r.Tries > 1 {
		testset.Note(t, fmt.Sprintf("played %d times, because the host was too busy to watch it", r.Tries))
	}
	why := strings.Join(r.Why, "; ")
	switch {
	case r.Outcome == Kept:
	case testset.Stress() && (r.severity != unsafe || r.Unwatched):
		testset.Note(t, "nothing unsafe was seen, but: "+why)
		return r, true
	case r.severity == late && testset.Repeat(t, why):
		r = play()
	}
	return r, r.Outcome == Kept
}

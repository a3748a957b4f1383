package live

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// soakOptions have the shortest timings.
func soakOptions(t *testing.T) Options {
	t.Helper()
	o := testOptions(t)
	o.TTL, o.LoopWait, o.RetryTimeout = sandbox.RaftStore.Timings()
	return o
}

// shortKinds returns the faults that this test injects once each, in about a minute. `make chaos-soak` has all of them.
func shortKinds() []string {
	return []string{
		"SIGKILL of the agent", "SIGKILL of the keeper", "SIGKILL of the postmaster", "SIGKILL of the node", "raft leader",
		"clean stop", "freeze of the node",
	}
}

func TestShortSoakKeepsAllGuarantees(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	// With this seed every fault that chooses a member hits the primary.
	o := Series{Options: soakOptions(t), Store: sandbox.RaftStore, Seed: 7, Count: len(soakFaults(sandbox.RaftStore, shortKinds()))}
	report, err := Soak(ctx, o, shortKinds())
	var text strings.Builder
	report.Summary(io.MultiWriter(&text, t.Output()))
	if err != nil {
		t.Fatalf("%v\nrun it again with: bin/regent-chaos soak --seed %d --count %d --only '%s'", err, o.Seed, o.Count,
			strings.Join(shortKinds(), ","))
	}
	wanted := []string{"Every row passed", "* agent, anonymous memory in MB: ", "* agent, goroutines: "}
	for _, k := range soakFaults(o.Store, shortKinds()) {
		wanted = append(wanted, "| "+k.name+" | 1 |")
	}
	for _, want := range wanted {
		if !strings.Contains(text.String(), want) {
			t.Errorf("the report lacks %q", want)
		}
	}
}

func TestSeedRepeatsTheSchedule(t *testing.T) {
	kinds := soakFaults(sandbox.RaftStore, nil)
	draw := func(o Series) (names []string) {
		next := o.schedule(kinds)
		for range 100 {
			s, err := next()
			if err != nil || s.Synchronous() != o.Sync {
				t.Fatalf("%s: %v", s.faults(), err)
			}
			names = append(names, s.Name)
		}
		return names
	}
	if a, b := draw(Series{Seed: 7}), draw(Series{Seed: 7, Sync: true}); !slices.Equal(a, b) {
		t.Errorf("the same seed gave\n%q\nand\n%q", a, b)
	}
	if slices.Equal(draw(Series{Seed: 7}), draw(Series{Seed: 8})) {
		t.Error("two seeds gave the same schedule")
	}
	first := draw(Series{Seed: 7})[:len(kinds)]
	for _, k := range kinds {
		if !slices.Contains(first, k.name) {
			t.Errorf("%q was not struck in the first round", k.name)
		}
	}
}

// This proves that the checks can detect split brain. With its keeper frozen and its agent dead, a primary outlives its
// lease, so there are two primaries. The writer, the watcher and the judge must report that. The cluster must recover
// afterwards.
func TestTwoRealPrimariesAreSeenAndHealed(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	script, err := Compose("no fencing", "allow lost rows; allow two primaries; freeze keeper of primary; kill agent of primary; "+
		"wait for a member beside primary is primary within 30s; wait 1s; thaw keeper of primary; start agent of primary")
	if err != nil {
		t.Fatal(err)
	}
	o := soakOptions(t)
	o.OneWriter, o.Once = true, true
	session := NewSession(o)
	r := session.Play(ctx, script, sandbox.RaftStore, sandbox.Regent)
	if err := session.Close(false); err != nil {
		t.Error(err)
	}
	if r.Two == 0 {
		t.Errorf("without keeper and agent the old primary must have been a second one, and nobody saw it: %+v", r)
	}
	if r.Outcome != Kept && !r.Unwatched {
		t.Errorf("the cluster did not recover: %q", r.Why)
	}
}

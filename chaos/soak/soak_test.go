package soak

import (
	"bytes"
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// options returns the options for a cluster in the test's directory.
func options(t *testing.T) live.Options {
	t.Helper()
	return live.Options{
		Dir: pgtest.SocketDir(t), Bin: filepath.Dir(pgtest.Binary(t, "regent")), PGBin: pgtest.BinDir(t),
		TTL: 2 * time.Second, LoopWait: time.Second, RetryTimeout: time.Second,
	}
}

// shortKinds returns the faults that this test injects once each, in about a minute. `make chaos-soak` has all of them.
func shortKinds() []string {
	return []string{
		"SIGKILL of the agent", "SIGKILL of the keeper", "SIGKILL of the postmaster", "SIGKILL of the node", "raft leader",
		"clean stop", "freeze of the node",
	}
}

func TestShortSoakKeepsAllGuarantees(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a minute: real clusters are left out of -short")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	var out bytes.Buffer
	// With this seed every fault that chooses a member hits the primary.
	o := Options{Seed: 7, Only: shortKinds(), Options: options(t), Store: sandbox.RaftStore}
	o.Out = &out
	o.Strikes = len(o.kinds())
	result, err := Run(ctx, o)
	t.Logf("%s", out.String())
	if err != nil {
		t.Fatalf("%v\nrun it again with: bin/regent-chaos soak --seed %d --strikes %d --only '%s'", err, o.Seed, o.Strikes,
			strings.Join(o.Only, ","))
	}
	kinds := map[string]bool{}
	for _, r := range result.Results {
		kinds[r.Script] = true
	}
	if len(kinds) != len(o.kinds()) || result.Strikes != o.Strikes {
		t.Errorf("%d faults were of %d kinds, want %d", result.Strikes, len(kinds), len(o.kinds()))
	}
	if len(result.Replays) != 3 {
		t.Errorf("%d journals were replayed, want 3", len(result.Replays))
	}
	var report bytes.Buffer
	result.Markdown(&report, chaos.Machine{})
	for _, want := range []string{"0 violations", "| freeze of the node | 1 |", "| agent, RSS |", "| agent, goroutines |"} {
		if !strings.Contains(report.String(), want) {
			t.Errorf("the report lacks %q:\n%s", want, report.String())
		}
	}
}

func TestSeedRepeatsTheSchedule(t *testing.T) {
	draw := func(o Options) (out []string) {
		next := o.schedule()
		for range 40 {
			out = append(out, next().kind)
		}
		return out
	}
	if a, b := draw(Options{Seed: 7}), draw(Options{Seed: 7}); !slices.Equal(a, b) {
		t.Errorf("the same seed gave\n%q\nand\n%q", a, b)
	}
	if slices.Equal(draw(Options{Seed: 7}), draw(Options{Seed: 8})) {
		t.Error("two seeds gave the same schedule")
	}
	first := draw(Options{Seed: 7})[:len(Options{}.kinds())]
	for _, k := range (Options{}).kinds() {
		if !slices.Contains(first, k.name) {
			t.Errorf("%q was not struck in the first round", k.name)
		}
	}
}

func TestEveryFaultIsAScript(t *testing.T) {
	for _, sync := range []bool{false, true} {
		next := Options{Seed: 7, Sync: sync}.schedule()
		for range 100 {
			f := next()
			if s, err := live.Compose(f.kind, f.steps); err != nil || s.Synchronous() != sync {
				t.Errorf("%s: %v", f.steps, err)
			}
		}
	}
}

// This proves that the checks can detect split brain. With its keeper frozen and its agent dead, a primary outlives its
// lease, so there are two primaries. The writer, the watcher and the judge must report that. The cluster must recover
// afterwards.
func TestTwoRealPrimariesAreSeenAndHealed(t *testing.T) {
	if testing.Short() {
		t.Skip("takes half a minute: real clusters are left out of -short")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	script, err := live.Compose("no fencing", "allow lost rows; allow two primaries; freeze keeper of primary; kill agent of primary; "+
		"wait for a member beside primary is primary within 30s; wait 1s; thaw keeper of primary; start agent of primary")
	if err != nil {
		t.Fatal(err)
	}
	o := options(t)
	o.OneWriter, o.Once = true, true
	session := live.NewSession(o)
	r := session.Play(ctx, script, sandbox.RaftStore, sandbox.Regent)
	if err := session.Close(false); err != nil {
		t.Error(err)
	}
	if r.Two == 0 {
		t.Errorf("without keeper and agent the old primary must have been a second one, and nobody saw it: %+v", r)
	}
	if r.Outcome != live.Kept && !r.Unwatched {
		t.Errorf("the cluster did not recover: %q", r.Why)
	}
}

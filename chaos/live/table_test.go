package live

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/testset"
)

// onEveryStore are the scripts that a plain `go test` replays on all three stores: the twelve original rows.
var onEveryStore = []string{
	"01-replica-postgres-stopped", "02-replica-agent-stopped", "03-replica-agent-killed", "04-replica-without-store",
	"05-replica-promoted", "06a-primary-crashed", "06b-start-fails", "06c-timeout-0", "07-primary-agent-stopped",
	"08-primary-agent-killed", "09-primary-without-store", "10-store-down", "11-no-sync-standby", "12-failover", "12-switchover",
}

// variants are the scripts that only `make test-all` runs, because another script injects the same kind of fault.
var variants = []string{
	"21-node-frozen", "27-partition-one-way", "29-data-disk-full", "29-data-read-only", "29-journal-full", "29-raft-full",
	"31-store-minority-lost", "32-store-majority-lost",
}

// inFixedSet reports whether a plain `go test` replays a script on a store. A script in neither list runs on its first
// store. `make test` replays those on etcd.
func inFixedSet(s *Script, k sandbox.StoreKind) bool {
	if s.Name == "30-store-slow" { // on etcd, so that the gate has a row with a slow link
		return k == sandbox.Etcd3Store
	}
	return slices.Contains(onEveryStore, s.Name) || k == s.Stores[0] && !slices.Contains(variants, s.Name)
}

func TestTheFailureTableOnRaft(t *testing.T)   { replayOn(t, sandbox.RaftStore) }
func TestTheFailureTableOnEtcd(t *testing.T)   { replayOn(t, sandbox.Etcd3Store) }
func TestTheFailureTableOnConsul(t *testing.T) { replayOn(t, sandbox.ConsulStore) }

// replayOn runs a store's rows. A row that could not run fails the test too.
func replayOn(t *testing.T, k sandbox.StoreKind) {
	t.Helper()
	o := testOptions(t)
	var names []string
	for _, s := range scripts(t) {
		if slices.Contains(s.Stores, k) && (inFixedSet(s, k) || testset.Extra(t, s.Name)) {
			names = append(names, s.Name)
		}
	}
	if !testset.All() { // a busy host can let the shortest leases expire
		o.TTL, o.LoopWait, o.RetryTimeout = Modes.Timings(k)
	}
	o.Stores = []sandbox.StoreKind{k}
	o.Only = func(s *Script, _ sandbox.StoreKind) bool { return slices.Contains(names, s.Name) }
	replayAll(t, o, len(names))
}

func TestTheFixedSetHasTheTwelveRowsOnEveryStore(t *testing.T) {
	all, replayed := scripts(t), map[string]bool{}
	for _, p := range (Options{Only: inFixedSet}).plan(all) {
		replayed[strings.TrimRight(p.script.Row, "abc")+" on "+string(p.key.store)] = true
	}
	for row := 1; row <= 12; row++ {
		for _, k := range sandbox.StoreKinds() {
			if name := strconv.Itoa(row) + " on " + string(k); !replayed[name] {
				t.Errorf("row %s isn't replayed", name)
			}
		}
	}
	for _, name := range slices.Concat(onEveryStore, variants) {
		if !slices.ContainsFunc(all, func(s *Script) bool { return s.Name == name }) {
			t.Errorf("there is no script %s", name)
		}
	}
}

// withoutHealthReport lists the rows in which no problem lasts long enough to be reported: planned changes, faults that
// Regent repairs at once, and a slow link without consequences.
var withoutHealthReport = []string{
	"01-replica-postgres-stopped", "05-replica-promoted", "06a-primary-crashed", "06a-stop-held-up", "06c-timeout-0", "12-reinit",
	"12-restart",
	"12-switchover", "26-killed-in-switchover", "30-store-slow", "37-logical-slot", "5-switchover",
}

func TestEveryRowChecksWhatTheOperatorIsTold(t *testing.T) {
	for _, s := range slices.Concat(scripts(t), siteScripts(t)) {
		checks := slices.ContainsFunc(s.Steps, func(step Step) bool { return strings.HasPrefix(step.verb.Form, "health reports") })
		if checks == slices.Contains(withoutHealthReport, s.Name) {
			t.Errorf("%s has a line `health reports`: %t", s.Name, checks)
		}
	}
}

package live

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// The gate's row with sites. Its links lose no packets, so that its result does not depend on chance.
func TestASiteIsLost(t *testing.T) {
	o := testOptions(t)
	o.Sites, o.Stores, o.Row, o.lossless = true, []sandbox.StoreKind{sandbox.RaftStore}, "1-killed-2+2+witness", true
	replayAll(t, o, 1)
}

func TestTheRowsWithSitesOnRaft(t *testing.T) { replaySitesOn(t, sandbox.RaftStore) }
func TestTheRowsWithSitesOnEtcd(t *testing.T) { replaySitesOn(t, sandbox.Etcd3Store) }

func replaySitesOn(t *testing.T, k sandbox.StoreKind) {
	t.Helper()
	if !testset.Stress() {
		testset.OnlyAll(t)
	}
	o := testOptions(t)
	o.Sites, o.Stores = true, []sandbox.StoreKind{k}
	rows := slices.DeleteFunc(inEachLayout(siteScripts(t)), func(s *Script) bool { return !slices.Contains(s.Stores, k) })
	replayAll(t, o, len(rows))
}

func siteScripts(t *testing.T) []*Script {
	t.Helper()
	all, err := SiteScripts()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestTheTableOfSitesShowsAMissedGoal(t *testing.T) {
	r := Report{Sites: true, Results: []Result{
		{Script: "1-killed-1+1+1", Store: sandbox.RaftStore, Outcome: Kept, Outage: 1500 * time.Millisecond},
		{Script: "1-killed-1+1+1", Store: sandbox.Etcd3Store, Outcome: Kept, Outage: 2500 * time.Millisecond},
	}}
	var table strings.Builder
	if err := r.Markdown(&table); err != nil {
		t.Fatal(err)
	}
	if want := "| 1+1+1 | ≤ 2.00 s | 1.50 s | 2.50 s<br>**goal missed** |\n\nEvery row passed."; !strings.Contains(table.String(), want) {
		t.Errorf("no %q in\n%s", want, &table)
	}
}

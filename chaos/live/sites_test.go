package live

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/testset"
)

// fixedSites are the rows with sites that a plain `go test` replays. Those of a store share one cluster.
var fixedSites = map[sandbox.StoreKind][]string{
	sandbox.RaftStore:  {"1-killed-2+2+witness", "5-switchover-2+2+witness", "6-cascade-2+2+witness"},
	sandbox.Etcd3Store: {"2-cut-off-quorum-1+1+1"},
}

func TestTheRowsWithSitesOnRaft(t *testing.T) { replaySitesOn(t, sandbox.RaftStore) }
func TestTheRowsWithSitesOnEtcd(t *testing.T) { replaySitesOn(t, sandbox.Etcd3Store) }

func replaySitesOn(t *testing.T, k sandbox.StoreKind) {
	t.Helper()
	o := testOptions(t)
	names := slices.Clone(fixedSites[k])
	for _, s := range inEachLayout(siteScripts(t)) {
		if !slices.Contains(names, s.Name) && testset.Extra(t, s.Name) {
			names = append(names, s.Name)
		}
	}
	o.Sites, o.Stores, o.Row = true, []sandbox.StoreKind{k}, strings.Join(names, ",")
	replayAll(t, o, len(names))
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

package walk

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/storetest"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { storetest.Main(m) }

// testOptions returns options for a walk in the test's directory.
func testOptions(t *testing.T, store sandbox.StoreKind) Options {
	t.Helper()
	if testing.Short() {
		t.Skip("takes minutes: real clusters are left out of -short")
	}
	o := Options{
		Dir: pgtest.SocketDir(t), Bin: filepath.Dir(pgtest.Binary(t, "regent")), PGBin: pgtest.BinDir(t), Store: store,
		TTL: 5 * time.Second, Beside: 2, Again: "regent-chaos walk --store " + string(store), Out: io.Discard,
	}
	if program := store.Program(); program != "" {
		o.Server = filepath.Join(o.Bin, program)
		if _, err := os.Stat(o.Server); err != nil {
			pgtest.Need(t, "no server of "+string(store)+": scripts/"+program+"-server.sh builds one")
		}
	}
	return o
}

// selected returns the sequences that every change must pass. `make chaos-walk` plays all of them.
func selected(t *testing.T, store sandbox.StoreKind) []Stretch {
	t.Helper()
	var out []Stretch
	for _, x := range []struct {
		members int
		text    string
	}{
		{2, "hasty t:B s:B t:A s:A"}, // a rolling restart in a hurry
		{2, "t:A t:B s:A s:B"},       // all down, and the older copy comes up first
		{2, "sw:B re:L t:L"},
		{2, "t:B p:A t:A s:B s:A"},   // the leader stops while its server recovers from a crash
		{3, "t:C K:A+B w:6 s:A+B+C"}, // two nodes lose power while the third is down
		{3, "t:A t:B t:C s:B s:A s:C"},
	} {
		s, err := Parse(x.text, x.members, store)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, Stretch{x.members, s})
	}
	return out
}

func TestOrdinaryStepsLoseNothingThatAMemberHas(t *testing.T) {
	for i, store := range []sandbox.StoreKind{sandbox.RaftStore, sandbox.Etcd3Store} {
		t.Run(string(store), func(t *testing.T) {
			if i > 0 {
				testset.OnlyAll(t)
			}
			o := testOptions(t, store)
			report, err := Run(t.Context(), o, selected(t, store))
			if err != nil {
				t.Error(err)
			}
			for _, r := range report.Results {
				if len(r.Bad) > 0 {
					t.Errorf("%s\nagain by hand: %s\n%s", strings.Join(r.Bad, "\n"), o.again(r), strings.Join(r.Notes, "\n"))
				}
				t.Logf("%d members, %s: %d broken guarantees, %d losses given up", r.Members, r.Sequence, len(r.Bad), len(r.GivenUp))
			}
			if len(report.Results) != len(selected(t, store)) {
				t.Errorf("%d sequences were played", len(report.Results))
			}
		})
	}
}

package live

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// gateDisturbances are those that `make test` plays, on one cluster.
var gateDisturbances = []string{"blackout-4s"}

func TestTheDisturbancesOnEtcd(t *testing.T)   { disturbOn(t, sandbox.Etcd3Store) }
func TestTheDisturbancesOnRaft(t *testing.T)   { testset.OnlyAll(t); disturbOn(t, sandbox.RaftStore) }
func TestTheDisturbancesOnConsul(t *testing.T) { testset.OnlyAll(t); disturbOn(t, sandbox.ConsulStore) }

func TestTheBrokenLinksOnEtcd(t *testing.T) { breakLinksOn(t, sandbox.Etcd3Store) }
func TestTheBrokenLinksOnRaft(t *testing.T) { breakLinksOn(t, sandbox.RaftStore) }

func breakLinksOn(t *testing.T, k sandbox.StoreKind) {
	t.Helper()
	testset.OnlyAll(t)
	playDisturbances(t, k, (*Script).BreaksALink)
}

// disturbOn plays a store's other disturbances, except those of volumes, which cmd/regent-chaos plays.
func disturbOn(t *testing.T, k sandbox.StoreKind) {
	t.Helper()
	playDisturbances(t, k, func(s *Script) bool {
		return !s.BreaksALink() && !s.NeedsVolumes() && (slices.Contains(gateDisturbances, s.Name) || testset.Extra(t, s.Name))
	})
}

func playDisturbances(t *testing.T, k sandbox.StoreKind, chosen func(*Script) bool) {
	t.Helper()
	o := testOptions(t)
	var names []string
	for _, s := range disturbances(t) {
		if slices.Contains(s.Stores, k) && chosen(s) {
			names = append(names, s.Name)
		}
	}
	o.Disturbances, o.Stores, o.Row = true, []sandbox.StoreKind{k}, strings.Join(names, ",")
	replayAll(t, o, len(names))
}

func disturbances(t *testing.T) []*Script {
	t.Helper()
	all, err := Disturbances()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestEveryDisturbanceChecksThatNothingHappens(t *testing.T) {
	for _, s := range disturbances(t) {
		key := s.labOn(s.Stores[0])
		if ttl, _, _ := (Options{TTL: time.Second}).timingsOf(key); !key.calm || ttl != 30*time.Second {
			t.Errorf("%s is no disturbance with the default timings", s.Name)
		}
		allows := slices.ContainsFunc(s.Steps, func(step Step) bool {
			forLinks := step.verb.Form == otherStandbys || step.verb.Form == rightfulFailover
			return step.Kind == Allow && step.verb.Form != demanded && !(forLinks && s.BreaksALink())
		})
		if s.Steps[0].verb.Form != "hold sessions" || allows {
			t.Errorf("%s holds no sessions at its start, or allows something", s.Name)
		}
	}
	gate := Options{Stores: []sandbox.StoreKind{sandbox.Etcd3Store}, Row: strings.Join(gateDisturbances, ",")}.plan(disturbances(t))
	if len(gate) != len(gateDisturbances) || gate[0].key != gate[len(gate)-1].key {
		t.Errorf("the gate's rows don't share a cluster: %v", gate)
	}
}

// Each thing that must not happen is made to happen, and must be named.
func TestWhatHappensInADisturbanceIsSeen(t *testing.T) {
	testset.OnlyAll(t)
	for name, c := range map[string]struct {
		steps string
		want  []string
	}{
		"a blackout that is longer than takeover_after": {
			"set regent.takeover_after=3; wait 1s; hold sessions; cut every link; wait 4s; end the disturbance; " +
				"wait for server of primary is another one within ttl", []string{restarted, sessionEnded},
		},
		"a session ends": {"hold sessions; end the sessions of other; wait 1s", []string{sessionEnded}},
		"a standby is promoted": {
			"pause the cluster; hold sessions; promote other behind the agent's back writing 1 rows; allow two primaries", []string{failedOver},
		},
		"the synchronous standby is replaced": {"hold sessions; tag replica with nosync; wait 2s", []string{standbysChanged}},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := Compose("planted", "settings "+synchronous+"; "+c.steps+"; expect "+nothingHappened)
			if err != nil {
				t.Fatal(err)
			}
			session := NewSession(testOptions(t))
			r := session.Play(t.Context(), s, sandbox.Etcd3Store, sandbox.Regent)
			r.line(t.Output())
			if err := session.Close(false); err != nil {
				t.Error(err)
			}
			if r.Outcome != Broken || slices.ContainsFunc(c.want, func(what string) bool { return !slices.Contains(r.Happened, what) }) {
				t.Errorf("%s with %q, want %q", r.Outcome, r.Happened, c.want)
			}
		})
	}
}

func TestTheTableOfDisturbances(t *testing.T) {
	result := func(script string, p sandbox.Program, o Outcome, happened ...string) Result {
		return Result{Script: script, Program: p, Store: sandbox.Etcd3Store, Outcome: o, Outage: time.Second, Happened: happened}
	}
	earlier := Report{Results: []Result{
		result("blackout-4s", sandbox.Regent, Broken), result("blackout-4s", sandbox.Patroni, Broken, restarted, sessionEnded),
	}}
	now := Report{Results: []Result{result("blackout-4s", sandbox.Regent, Kept), result("keeper-stalled", sandbox.Regent, Broken)}}
	var table strings.Builder
	if err := now.With(earlier).Disturbances(&table, false); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"| nothing | **PostgreSQL stopped, sessions ended** | **not run** |\n",
		"| **failed** | does not apply | **not run** |\n",
	} {
		if !strings.Contains(table.String(), want) {
			t.Errorf("no %q in\n%s", want, &table)
		}
	}
}

func TestTheTableOfBrokenLinksHasThePauseOfCommits(t *testing.T) {
	r := Report{Results: []Result{
		{Script: "link-2-async-witness", Program: sandbox.Regent, Store: sandbox.RaftStore, Outcome: Kept, Outage: time.Second},
	}}
	var table strings.Builder
	err := r.Disturbances(&table, true)
	got, want := table.String(), "| does not apply | does not apply | nothing; 1.0 s |\n"
	if err != nil || !strings.Contains(got, want) || strings.Contains(got, "blackout") {
		t.Errorf("%v\n%s", err, got)
	}
}

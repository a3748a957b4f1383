package live

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

var endpointsRows = []string{
	"08-primary-agent-killed", "09-primary-without-store", "12-switchover", "22-node-killed-sync", "27-partition-sync-failsafe",
}

func TestTheFailureTableOnConfigMaps(t *testing.T) {
	rows := slices.DeleteFunc(slices.Clone(gateRows[sandbox.Etcd3Store]), func(row string) bool { return !storeRows.MatchString(row) })
	replayOnKubernetes(t, sandbox.ConfigMapsStore, rows)
}

func TestTheFailureTableOnEndpoints(t *testing.T) {
	replayOnKubernetes(t, sandbox.EndpointsStore, endpointsRows)
}

func TestTheKubernetesRowsOnConfigMaps(t *testing.T) {
	replayOnKubernetes(t, sandbox.ConfigMapsStore, kubernetesRows(t, sandbox.ConfigMapsStore))
}

func TestTheKubernetesRowsOnEndpoints(t *testing.T) {
	replayOnKubernetes(t, sandbox.EndpointsStore, kubernetesRows(t, sandbox.EndpointsStore))
}

func TestAQuorumFailsOverOnKubernetes(t *testing.T) {
	o := kubernetesOptions(t, sandbox.EndpointsStore)
	o.Pace, o.Row = Modes, "killed-quorum"
	replayAll(t, o, 1)
}

func kubernetesRows(t *testing.T, k sandbox.StoreKind) (names []string) {
	t.Helper()
	all, err := kubernetesScripts()
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		if s.appliesTo(k) {
			names = append(names, s.Name)
		}
	}
	return names
}

func kubernetesOptions(t *testing.T, k sandbox.StoreKind) Options {
	t.Helper()
	testset.OnlyAll(t)
	testcluster.KubernetesPrograms(t)
	o := testOptions(t)
	o.Stores = []sandbox.StoreKind{k}
	return o
}

func replayOnKubernetes(t *testing.T, k sandbox.StoreKind, rows []string) {
	t.Helper()
	o := kubernetesOptions(t, k)
	o.Row = strings.Join(rows, ",")
	replayAll(t, o, len(rows))
}

func TestKubernetesIsPlayedOnlyWhereItIsNamed(t *testing.T) {
	plan := func(o Options) []pair {
		all, err := o.scripts()
		if err != nil {
			t.Fatal(err)
		}
		return o.plan(all)
	}
	if slices.ContainsFunc(plan(Options{}), func(p pair) bool { return p.key.store.OnKubernetes() }) {
		t.Error("it is played by default")
	}
	for _, k := range sandbox.KubernetesKinds() {
		rows := slices.Concat(gateRows[sandbox.Etcd3Store], kubernetesRows(t, k))
		o := Options{Stores: []sandbox.StoreKind{k}, Row: strings.Join(rows, ",") + ",29-raft-full,31-store-minority-lost"}
		if got := len(plan(o)); got != len(rows) {
			t.Errorf("%s plays %d rows, want %d", k, got, len(rows))
		}
	}
}

// Patroni creates the cluster. Then the script restarts a replica, which comes back as a Regent.
func TestAClusterSharedWithPatroniOnKubernetesSwitchesOverBothWays(t *testing.T) {
	script, err := Compose("shared", "wait for Kubernetes routes to primary within 30s; stop agent of replica; start agent of replica; "+
		"wait for the cluster is whole within 90s; expect keeper of replica runs; expect keeper of primary is gone; "+
		"switchover from primary to replica; wait for the cluster is whole within 90s; expect replica is primary for ttl+5s; "+
		"expect Kubernetes routes to replica; "+
		"switchover from replica to primary; wait for the cluster is whole within 90s; expect primary is primary for ttl+5s; "+
		"expect Kubernetes routes to primary")
	if err != nil {
		t.Fatal(err)
	}
	testset.OnlyAll(t)
	for _, k := range sandbox.KubernetesKinds() {
		t.Run(string(k), func(t *testing.T) { playBesidePatroni(t, script, k) })
	}
}

func playBesidePatroni(t *testing.T, script *Script, k sandbox.StoreKind) {
	t.Helper()
	o := kubernetesOptions(t, k)
	patroni, err := exec.LookPath("patroni")
	if err != nil {
		pgtest.Need(t, err.Error())
	}
	o.Pace, o.Patroni = Beside, patroni
	session, key := NewSession(o), script.labOn(k)
	key.program = sandbox.Patroni
	defer func() {
		if err := session.Close(false); err != nil {
			t.Error(err)
		}
	}()
	if err := session.open(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	for _, n := range session.Cluster().Nodes() {
		n.RunAs(sandbox.Regent) // from its next start on
	}
	r := session.play(t.Context(), pair{script, key})
	r.line(t.Output())
	if r.Outcome != Kept {
		r.Folder = session.dir
		tails(t, r)
		t.Error(r.Outcome, testset.Keep(t.Name(), o.Dir))
	}
}

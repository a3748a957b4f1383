package live

import (
	"slices"
	"testing"

	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestTheShortProductionProfileOnRaft(t *testing.T) {
	rows := []string{"12-switchover", "22-node-killed"}
	if testset.Extra(t, "12-restart") {
		rows = append(rows, "12-restart")
	}
	replayOnProfile(t, production.Short(), sandbox.RaftStore, rows...)
}

func TestTheShortProductionProfileOnEtcd(t *testing.T) {
	replayOnProfile(t, production.Short(), sandbox.Etcd3Store, "07-primary-agent-stopped", "12-switchover", "22-node-killed-sync")
}

// The full profile has a checkpoint of 35 s, which exceeds timeouts that the short profile never reaches.
func TestTheFullProductionProfile(t *testing.T) {
	testset.OnlyAll(t)
	replayOnProfile(t, production.Full(), sandbox.Etcd3Store, "12-restart", "12-switchover")
}

func TestTheProductionProfileAcrossSites(t *testing.T) {
	testset.OnlyAll(t)
	o, sizes := testOptions(t), production.Short()
	pgtest.Tool(t, "pgbackrest", "/usr/bin/pgbackrest")
	o.Profile, o.Sites, o.Stores = &sizes, true, []sandbox.StoreKind{sandbox.Etcd3Store}
	o.Row = "1-killed-quorum-1+1+1,6-cascade-2+2+witness"
	replayAll(t, o, 2)
}

func replayOnProfile(t *testing.T, sizes production.Sizes, k sandbox.StoreKind, names ...string) {
	t.Helper()
	o := testOptions(t)
	pgtest.Tool(t, "pgbackrest", "/usr/bin/pgbackrest")
	o.Profile, o.Stores = &sizes, []sandbox.StoreKind{k}
	o.Only = func(s *Script) bool { return slices.Contains(names, s.Name) }
	replayAll(t, o, len(names))
}

func TestThePlannedStepsAreInTheVocabulary(t *testing.T) {
	for _, form := range plannedForms() {
		if !slices.ContainsFunc(Verbs(), func(v Verb) bool { return v.Form == form && v.do != nil }) {
			t.Errorf("there is no step %q", form)
		}
	}
}

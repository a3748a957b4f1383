package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// These cannot run on the simulated hosts of the tests of package live.
func TestTheDisturbancesOfVolumes(t *testing.T) {
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	testset.OnlyAll(t)
	probe := filepath.Join(pgtest.Root(t), "probe")
	v, err := testbed.MountVolume(pgtest.Root(t), probe)
	if err != nil {
		pgtest.Need(t, err.Error())
	}
	if err := v.Close(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Remove(probe) }) // the run's directory is removed anyway
	report, err := live.Run(t.Context(), live.Options{
		Dir: pgtest.Root(t), Bin: filepath.Dir(pgtest.Binary(t, "regent")), PGBin: pgtest.BinDir(t), Out: t.Output(), Disturbances: true,
		Stores: []sandbox.StoreKind{sandbox.RaftStore}, Only: (*live.Script).NeedsVolumes,
	})
	if err != nil || len(report.Failed()) > 0 {
		t.Errorf("%d rows failed: %v", len(report.Failed()), err)
	}
}

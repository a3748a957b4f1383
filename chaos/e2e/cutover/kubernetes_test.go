package cutover

import (
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// onKubernetes is inProduction, with commands that find only the test's API server.
func onKubernetes(t *testing.T, c cell, major int) *site {
	testset.OnlyAll(t)
	testcluster.KubernetesPrograms(t)
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	s := inProduction(t, c, major)
	t.Setenv("KUBECONFIG", s.Kubeconfig())
	return s
}

func TestAnUpgradeOnKubernetesLosesNothing(t *testing.T) {
	s := onKubernetes(t, cell{sandbox.ConfigMapsStore, true}, oldMajor)
	s.underLoad(true)
	s.opensAnUpgrade(pgtest.BinDirOf(t, newMajor))
	s.journalsAreSound("pg-upgrade")
}

func TestARestoreOnKubernetesIsHeldAndReverted(t *testing.T) {
	s := onKubernetes(t, cell{sandbox.EndpointsStore, false}, newMajor)
	s.underLoad(true)
	s.revertsARestore(s.dropATable("invoices"))
	s.journalsAreSound("restore")
}

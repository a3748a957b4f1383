package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestTheComparisonOnKubernetesFillsItsTable(t *testing.T) {
	testset.OnlyAll(t)
	testcluster.KubernetesPrograms(t)
	pgtest.BinDir(t)
	if _, err := exec.LookPath("patroni"); err != nil {
		pgtest.Need(t, err.Error())
	}
	const figure = `.*\| (0\.0?)?[1-9][^|*]*\|\n` // above zero, and without trouble
	for kind, c := range map[sandbox.StoreKind]struct{ only, want string }{
		sandbox.ConfigMapsStore: {"Service", `\| switchover` + figure + `\| killed pod` + figure},
		sandbox.EndpointsStore:  {"idle", `writes to other objects in each loop_wait: [0-9.]+<br>writes to pods in each loop_wait: [0-9]`},
	} {
		t.Run(c.only, func(t *testing.T) {
			cmd := exec.Command(pgtest.Binary(t, "regent-chaos"), "compare", "--store", string(kind),
				"--agent", "regent", "--runs", "1", "--only", c.only)
			cmd.Env = append(os.Environ(), "TMPDIR="+pgtest.SocketDir(t), "PATH="+filepath.Dir(pgtest.Binary(t, "etcd"))+":"+os.Getenv("PATH"))
			if out, err := cmd.CombinedOutput(); err != nil || !regexp.MustCompile(c.want).Match(out) {
				t.Errorf("ended with %v, want a match of %s:\n%s", err, c.want, out)
			}
		})
	}
}

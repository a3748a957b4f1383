package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The last member restarts, and can't lead for a cause of its own. The test does what `list` and `why` advise.
func TestTheAdviceForTheLastMemberWorks(t *testing.T) {
	testset.OnlyAll(t)
	testcluster.Parallel(t)
	l := startWith(t, unhurried(1))
	n := l.Leader
	offline := func(tool string, args ...string) {
		if out, err := n.Run(exec.CommandContext(l.Ctx, filepath.Join(pgtest.BinDir(t), tool), args...)); err != nil {
			t.Fatalf("%s: %v\n%s", tool, err, out)
		}
	}
	advises := func(want string) {
		l.comesToSay("[no-primary] Nobody leads. Cause…"+want, "list")
		l.comesToSay("Why:…"+want, "why")
		if out := l.regent("no-primary", "list"); strings.Contains(out, "regent failover") || strings.Contains(out, "Start ") {
			t.Errorf("the advice is wrong:\n%s", out)
		}
	}
	l.comesToSay("is leading", "why") // the bootstrap has ended
	l.Must(n.StopAgent(l.Ctx))
	offline("pg_resetwal", n.DataDir())
	l.Must(n.PowerOn())
	advises("wal_level…postgres --single")
	l.Must(n.StopAgent(l.Ctx))
	l.Must(os.Remove(filepath.Join(n.DataDir(), "standby.signal")))
	offline("postgres", "--single", "-D", n.DataDir(), "postgres")
	l.Must(n.PowerOn())
	l.answers("SELECT pg_is_in_recovery()", "f", n)

	l.execute(n, "ALTER ROLE postgres PASSWORD 'rotated'")
	l.Must(n.StopAgent(l.Ctx))
	l.Must(n.PowerOn())
	advises("authentication failed…regent reload")
	l.comesToSay("[agent-login-refused]", "list")
	l.Must(n.AmendConfig(fmt.Sprintf("postgres, password: %q", l.Password()), "postgres, password: rotated"))
	l.regent("Reload request received", "reload", "demo", n.Name(), "--force")
	l.gauge(n, "patroni_primary")
}

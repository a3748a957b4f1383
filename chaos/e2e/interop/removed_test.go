package interop

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// As with Patroni, the members remember maintenance mode and start nothing. `regent resume` ends it although there is
// no leader.
func TestAClusterThatWasRemovedInMaintenanceModeIsResumed(t *testing.T) {
	testset.OnlyAll(t)
	testcluster.Parallel(t)
	w := startCacheStory(t, sandbox.Regent, sandbox.Regent)
	primary, err := w.AwaitStreaming(w.ctx)
	w.must(nil, err)
	w.must(primary.Ask(w.ctx, "CREATE TABLE t AS SELECT 1 AS n"))
	w.must(w.Regent(w.ctx, primary, "pause", "--wait"))
	for _, n := range w.Nodes() {
		w.cached(n, `"pause": true`)
		w.must(nil, n.StopAgent(w.ctx))
		w.must(exec.CommandContext(w.ctx, filepath.Join(pgtest.BinDir(t), "pg_ctl"), "stop", "-D", n.DataDir()).Output())
	}
	remove := exec.CommandContext(w.ctx, pgtest.Binary(t, "regent"), "-c", primary.ConfigFile(), "remove", "demo")
	remove.Stdin = strings.NewReader("demo\nYes I am aware\n" + primary.Name() + "\n")
	w.must(remove.Output())
	w.must(nil, w.PowerOn())
	for _, n := range w.Nodes() {
		for !strings.Contains(n.Tail(10), "PAUSE: postgres is not running") {
			if !wait(w.ctx) {
				t.Fatalf("%s is not in maintenance mode", n.Name())
			}
		}
	}
	w.must(w.AwaitKeys(w.ctx, has("members/"+primary.Name(), `"pause":true`)))
	w.must(w.Regent(w.ctx, primary, "resume"))
	primary, err = w.AwaitStreaming(w.ctx)
	w.must(nil, err)
	w.must(nil, primary.AwaitAnswer(w.ctx, "SELECT n FROM t", "1"))
}

package interop

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The agents of the latest release become this one in place. The stored configuration is beyond the limits for a file.
func TestAnUpgradeInPlaceKeepsALargeConfiguration(t *testing.T) {
	testset.OnlyAll(t)
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	testcluster.Parallel(t)
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	r := &rolling{t: t, ctx: ctx}
	bin, installed := filepath.Dir(pgtest.Binary(t, "regent")), t.TempDir()
	latest := former(t, bin, Options{Members: []sandbox.Program{sandbox.Former}})
	install := func(from, name string) {
		content, err := os.ReadFile(filepath.Join(from, name))
		r.must(err)
		r.must(os.WriteFile(filepath.Join(installed, "new"), content, 0o755))
		r.must(os.Rename(filepath.Join(installed, "new"), filepath.Join(installed, name)))
	}
	install(latest, "regent")
	install(latest, "regent-keeper")
	r.Cluster = &Cluster{tb: t, began: time.Now(), Cluster: testcluster.New(t, sandbox.Options{
		PGBin: pgtest.BinDir(t), Former: installed, Nodes: 3, TTL: 10 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second,
	})}
	for _, n := range r.Nodes() {
		n.RunAs(sandbox.Former)
	}
	r.must(r.PowerOn())
	leader := r.streaming()
	large := `{"synchronous_mode":true,"synchronous_mode_strict":true,"postgresql":{"parameters":{"archive_command":"true kept"}},"notes":{`
	for i := range 1200 {
		large += fmt.Sprintf(`"k%d":1,`, i)
	}
	r.must(leader.PatchConfig(ctx, large+`"z":"\ud83d\ude00"}}`))
	protected := func() {
		t.Helper()
		r.must(r.streaming().AwaitAnswer(ctx, `SELECT (EXISTS (SELECT FROM pg_stat_replication WHERE sync_state = 'sync') AND
			EXISTS (SELECT FROM pg_file_settings WHERE name = 'archive_command' AND setting = 'true kept'))::text`, "true"))
	}
	protected()

	install(bin, "regent")
	for _, n := range r.Nodes() {
		_, err := r.Regent(ctx, n, "upgrade", n.ConfigFile())
		r.must(err)
		protected()
	}

	r.must(r.StopAll(ctx))
	for _, n := range r.Nodes() {
		n.RunAs(sandbox.Regent)
	}
	r.must(r.PowerOn())
	protected()
}

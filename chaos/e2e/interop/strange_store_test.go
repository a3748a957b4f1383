package interop

import (
	"context"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

// Regent is started with an empty store on a standby that Patroni has stopped, while the original cluster keeps running
// on another store. Regent does not promote the standby, and says why, until an operator confirms that the primary is
// gone for good.
func TestAStandbyWithAnEmptyStoreIsNotPromoted(t *testing.T) {
	testcluster.Parallel(t)
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	c := Start(t, Options{Store: "etcd3", Members: []sandbox.Program{p, p}})
	primary, standby := c.Nodes()[0], c.Nodes()[1]
	if err := primary.PowerOn(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.AwaitPrimary(ctx); err != nil {
		t.Fatal(err)
	}
	if err := standby.PowerOn(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.AwaitStreaming(ctx); err != nil {
		t.Fatal(err)
	}
	load := c.Load(ctx)
	if err := standby.StopAgent(ctx); err != nil {
		t.Fatal(err)
	}
	alone := regexp.MustCompile(`partner_addrs: \[.*\]`).ReplaceAllString(standby.RaftSection(), "partner_addrs: []")
	if err := standby.NameStores(alone, ""); err != nil {
		t.Fatal(err)
	}
	standby.RunAs(r)
	if err := standby.PowerOn(); err != nil {
		t.Fatal(err)
	}
	says := func(text string) {
		t.Helper()
		for !strings.Contains(standby.Tail(1000), text) {
			if !wait(ctx) {
				t.Fatalf("%s doesn't say %q", standby.Name(), text)
			}
		}
	}
	says("is still alive")
	// The agent has removed the primary's address from the standby's files. Now it also loses its own record of it.
	if err := standby.StopAgent(ctx); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.RemoveAll(standby.JournalDir()), os.RemoveAll(standby.RunDir()), os.Mkdir(standby.RunDir(), 0o700)); err != nil {
		t.Fatal(err)
	}
	if err := standby.PowerOn(); err != nil {
		t.Fatal(err)
	}
	says("a standby of an unknown server")
	if _, err := load.End(ctx); err != nil {
		t.Error(err)
	}
	for _, s := range load.Watcher.Spans() {
		if s.Node == standby.Name() && s.Role == workload.Primary {
			t.Errorf("%s was promoted", standby.Name())
		}
	}
	if err := primary.KillNode(); err != nil {
		t.Fatal(err)
	}
	if out, err := c.Regent(ctx, standby, "failover", "--candidate", standby.Name(), "--force"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if now, err := c.AwaitPrimary(ctx); err != nil || now != standby {
		t.Fatalf("nobody leads after a failover by name: %v", err)
	}
}

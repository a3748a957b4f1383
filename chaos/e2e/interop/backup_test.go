package interop

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// Whatever manages the primary, its backup is recorded, and a member of this release reports it.
func TestBackupsAreRecordedBesidePatroniAndAnEarlierRelease(t *testing.T) {
	testset.OnlyAll(t)
	for _, store := range []string{"etcd3", "consul"} {
		t.Run(store, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
			defer cancel()
			o := Options{Store: store, Members: []sandbox.Program{sandbox.Regent, sandbox.Former, sandbox.Patroni}}
			r := &rolling{Cluster: Start(t, o), t: t, ctx: ctx}
			for _, n := range r.Nodes() {
				r.must(n.AmendConfig("\nregent:\n", "\nregent:\n  backup: {command: 'true'}\n"))
			}
			r.must(r.PowerOn())
			for _, n := range r.Nodes() {
				for r.streaming() != n {
					_, err := r.Regent(ctx, n, "switchover", "demo", "--candidate", n.Name(), "--force")
					if !wait(ctx) {
						t.Fatal(err)
					}
				}
				_, err := r.Regent(ctx, n, "backup")
				r.must(err)
				for {
					_, body, _ := r.Nodes()[0].Get(ctx, "/assessment")
					if strings.Contains(string(body), " s ago on "+n.Name()) && !strings.Contains(string(body), `"backup-`) {
						break
					}
					if !wait(ctx) {
						t.Fatalf("after a backup under %s: %s", n.Program(), body)
					}
				}
			}
		})
	}
}

package synchronous

import (
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// startInProduction starts a cluster on etcd with the short production profile, which works in dir.
func startInProduction(t *testing.T, options sandbox.Options) (c *cluster, dir string) {
	t.Helper()
	o := onEtcd(t, options)
	dir = filepath.Join(pgtest.SocketDir(t), "p")
	p, err := production.New(t.Context(), production.Short(), dir, pgtest.BinDir(t))
	t.Cleanup(func() {
		if err := p.Close(false); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	p.Configure(&o.Cluster)
	c = start(t, o, func(c *cluster) { p.Attach(c.Cluster) })
	c.Must(p.Start(c.Ctx, production.Table{Name: table(c.Leader), Key: "seq"}))
	c.Must(p.Prepare(c.Ctx, true))
	c.Must(p.Begin(c.Ctx))
	c.whole()
	return c, dir
}

package ways

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/internal/sandbox"
)

// installedURIs are the connection strings of an application's host.
type installedURIs struct{ Router, Pool, MultiHost string }

// installClient writes the files of an application's host into dir, among them router.yml, pgbouncer.ini and pgbouncer.yml. It must
// follow Configure.
func installClient(c *sandbox.Cluster, dir string) (uris installedURIs, err error) {
	b, err := bundleOf(c, c.Nodes()[0], plan.Clients)
	if err == nil {
		b.Files[plan.PoolCert], b.Files[plan.PoolKey], err = plan.ForLoopback("the pool", time.Now())
	}
	if err != nil {
		return uris, fmt.Errorf("prepare the application's bundle: %w", err)
	}
	oldNew := []string{plan.ClientDir(scope), dir, "/run/regent-pool/" + scope, dir, "/var/lib/regent", dir}
	for i, n := range c.Nodes() { // a plan has the same ports for all members, and a sandbox doesn't
		postgres, rest, _ := n.Ports()
		h := b.Cluster.Members()[i]
		oldNew = append(oldNew, h.At(b.Cluster.Ports.Postgres), h.At(postgres), h.At(b.Cluster.Ports.REST), h.At(rest))
	}
	moved := strings.NewReplacer(oldNew...)
	files, err := plan.Render(b, plan.Facts{Router: plan.DefaultRouter}, "/")
	texts := map[string]string{"pool-" + scope + ".ini": ""} // the pool's unit creates this one
	for _, f := range files {
		texts[filepath.Base(f.Path)] = moved.Replace(string(f.Text))
	}
	for name, text := range texts {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return installedURIs{
		Router: strings.TrimSpace(texts["uri-direct"]), Pool: strings.TrimSpace(texts["uri"]),
		MultiHost: moved.Replace(plan.URI(b.Cluster, b.Secrets.Application)),
	}, err
}

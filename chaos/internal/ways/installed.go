package ways

import (
	"context"
	"errors"
	"fmt"
)

// Installed returns the ways of a cluster from `regent init`. An application with the Pool needs such a cluster. It takes all files
// and connection strings from `regent join`, and not from the manual.
func Installed() []Way { return []Way{Router, Pool, MultiHost} }

// startInstalled starts what the units of an application's host do.
func (a *Application) startInstalled(ctx context.Context) error {
	uris, err := installClient(a.cluster, a.dir)
	if err != nil {
		return err
	}
	a.uris = map[Way]string{Router: uris.Router, Pool: uris.Pool, MultiHost: uris.MultiHost}
	create := a.command(ctx, "psql", "-Xwc", createOrders, uris.MultiHost)
	if said, err := a.output(create); err != nil {
		return fmt.Errorf("create the table: %w: %s", err, said)
	}
	_, router := a.start(a.host.Start, "router.yml", a.regent(), "router")
	_, sidecar := a.start(a.host.Start, "pgbouncer.yml", a.regent(), "pgbouncer")
	_, pool := a.start(a.host.Start, "pgbouncer.ini", daemon("pgbouncer"))
	return errors.Join(router, sidecar, pool)
}

package install

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

// formerRouter is the port that an earlier run has chosen, or 0.
func (j *join) formerRouter() plan.RouterPort {
	if j.before == nil {
		return 0
	}
	return j.before.Facts.Router
}

// checkClient decides on the router and the pool of an application's host, and plans the files.
func (j *join) checkClient(ctx context.Context) error {
	switch port, err := strconv.Atoi(j.Router); {
	case j.OnlyMonitors() && (j.Router != "" || j.formerRouter() != 0):
		return fmt.Errorf("%s is for a host without applications: use clients.tar here, which has Prometheus's files too. "+
			"If this host has none, stop its router, delete %s, and repeat the command", j.source, plan.ClientDir(j.Cluster.Name))
	case j.OnlyMonitors():
		return j.plan()
	case j.Router == "off":
		j.facts.Router = plan.NoRouter
	case j.Router == "" && j.formerRouter() != 0:
		j.facts.Router = j.formerRouter()
	case j.Router == "":
		j.facts.Router = plan.DefaultRouter
	case err != nil || port < 1024 || port > 65533:
		return fmt.Errorf("--router %q is neither a port from 1024 to 65533 nor off", j.Router)
	default:
		j.facts.Router = plan.RouterPort(port)
	}
	if err := j.checkPool(ctx); err != nil {
		return err
	}
	if err := j.plan(); err != nil || j.facts.Router == plan.NoRouter {
		return err
	}
	if unitProperty(ctx, j.unit(), "LoadState") != "loaded" {
		return fmt.Errorf("systemd is not running, or its unit %s is missing or masked: install Regent's package, or add --router off", j.unit())
	}
	switch running := j.running(ctx); {
	case j.facts.Router == j.formerRouter():
		return nil
	case running:
		return fmt.Errorf("the router is running, and setting it up again would end its sessions: first run `systemctl stop %s`", j.unit())
	case j.verdictOn(j.configFile()) == conflicting:
		return fmt.Errorf("%s was changed by hand, so its ports would stay: move it away first", j.configFile())
	}
	return j.checkRouterPorts(ctx)
}

func (j *join) checkRouterPorts(ctx context.Context) error {
	const advice = "Choose the first of three free ports with --router PORT, or add --router off"
	for name, other := range j.record.Clients {
		if apart := other.Facts.Router - j.facts.Router; name != j.Cluster.Name && exists(plan.RouterFile(name)) && apart > -3 && apart < 3 {
			return fmt.Errorf("the router of the cluster %s has the ports from %d on. %s", name, other.Facts.Router, advice)
		}
	}
	for _, at := range j.facts.Router.Addresses() {
		if err := tryListen(ctx, at); err != nil {
			return fmt.Errorf("the router can't have its address: %w. %s", err, advice)
		}
	}
	return nil
}

// startClient starts or reloads the router. It never stops one, because applications may be using it.
func (j *join) startClient(ctx context.Context) error {
	dir := plan.ClientDir(j.Cluster.Name)
	if j.OnlyMonitors() {
		j.app.Printf("Prometheus's configuration is %s/prometheus.yml.\n", dir)
		return nil
	}
	if j.facts.Router != plan.NoRouter {
		for _, verb := range []string{"enable", "reload-or-restart"} {
			if err := systemctl(ctx, verb, j.unit()); err != nil {
				return j.withLog(ctx, fmt.Errorf("%s %s: %w", verb, j.unit(), err))
			}
		}
		j.reportRouter(ctx)
	} else if j.running(ctx) {
		j.app.Printf("The router still runs. When no application uses it, run `systemctl disable --now %s`.\n", j.unit())
	}
	if err := j.startPool(ctx); err != nil || j.driven && j.before != nil {
		return err
	}
	j.app.Printf("The application's connection string is in %[1]s/uri. It has the password, so only root can read it.\n"+
		"Java applications take %[1]s/jdbc-url. For psql, run `PGSERVICEFILE=%[1]s/pg_service psql service=%[2]s`.\n"+
		"Prometheus's configuration is %[1]s/prometheus.yml.\n", dir, j.Cluster.Name)
	if exists(plan.DatabasesDir(j.Cluster.Name)) {
		j.app.Printf("The other users have the same files in %s/DATABASE/USER.\n", plan.DatabasesDir(j.Cluster.Name))
	}
	return nil
}

var hasPrimary = regexp.MustCompile(`(?m)^regent_router_has_primary\S* 1$`)

// reportRouter says whether the router has found the primary. It only warns, because the members may join later.
func (j *join) reportRouter(ctx context.Context) {
	if j.verdictOn(j.configFile()) >= edited {
		j.app.Println("The router runs with your settings.")
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	at := j.facts.Router.Addresses()
	for !hasPrimary.Match(fetch(ctx, &http.Transport{DisableKeepAlives: true}, "http://"+at[2]+"/metrics")) {
		if !routines.Pause(ctx, 100*time.Millisecond) {
			j.app.Errorf("Warning: the router has found no primary yet. This host must reach the members' ports %d and %d. "+
				"See `journalctl -u %s`.\n", j.Cluster.Ports.REST, j.Cluster.Ports.Postgres, j.unit())
			return
		}
	}
	j.app.Printf("The router has found the primary. It takes writes at %s, and reads at %s.\n", at[0], at[1])
}

// fetch returns as much of a page as it gets.
func fetch(ctx context.Context, via *http.Transport, url string) []byte {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil
	}
	resp, err := via.RoundTrip(req)
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	page, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	return page
}

// formerLogins are the files that earlier runs have written for users who have left the plan.
func (j *join) formerLogins() (paths []string) {
	for _, path := range slices.Sorted(maps.Keys(j.record.Files)) {
		ours := j.IsMember() && path == plan.LoginsFile ||
			j.For == plan.Clients && strings.HasPrefix(filepath.Clean(path), plan.DatabasesDir(j.Cluster.Name)+"/")
		if ours && !slices.ContainsFunc(j.steps, func(s step) bool { return s.Path == path }) && exists(j.host.path(path)) {
			paths = append(paths, path)
		}
	}
	return paths
}

// removeFormerLogins removes them even if they were edited, because they no longer work.
func (j *join) removeFormerLogins() error {
	for _, path := range j.formerLogins() {
		_ = nolink.Remove(j.host.path(path + newSuffix)) // there usually is none
		if err := nolink.Remove(j.host.path(path)); err != nil {
			return err
		}
		for dir := filepath.Dir(path); strings.HasPrefix(dir, plan.DatabasesDir(j.Cluster.Name)); dir = filepath.Dir(dir) {
			_ = syscall.Rmdir(j.host.path(dir)) // it fails unless the directory is empty
		}
	}
	return nil
}

package daemon

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"sync"
	"syscall"

	"github.com/pgregent/regent/internal/base/logging"
	"github.com/pgregent/regent/internal/proxy/router"
)

func loadRouter(path string) (clientFile, error) {
	f, err := loadClientFile(path, "regent.router")
	if err == nil && len(f.Regent.Router.Members) == 0 {
		err = fmt.Errorf("%s has no section `router:` below `regent:`", path)
	}
	return f, err
}

func (f clientFile) routerSettings() router.Settings {
	return router.Settings{Router: f.Regent.Router, Scope: f.Scope, Client: f.client}
}

// CheckRouter prints how the router understands the configuration at path.
func CheckRouter(path string, out io.Writer) error {
	f, err := loadRouter(path)
	if err != nil {
		return err
	}
	r := f.Regent.Router
	lines := append(f.warnings, fmt.Sprintf("Cluster %s is reached at %s.", f.Scope, strings.Join(r.Members, ", ")),
		fmt.Sprintf("%s leads to the primary.", r.Listen))
	if r.ListenReads.Port != 0 {
		lines = append(lines, fmt.Sprintf("%s leads to the standbys that pass %s, or else to the primary.", r.ListenReads, r.ReadCheck))
	}
	if r.ListenMetrics.Port != 0 {
		lines = append(lines, fmt.Sprintf("The metrics are at http://%s/metrics.", r.ListenMetrics))
	}
	_, err = fmt.Fprintf(out, "%s\nUp to %d connections are accepted, and each waits for a server for %s at most.\n",
		strings.Join(lines, "\n"), r.MaxConnections, r.Wait)
	return err
}

// RunRouter runs the router until SIGTERM or SIGINT. SIGHUP reloads the configuration at path.
func RunRouter(ctx context.Context, path, version string) error {
	if os.Getenv("GOMAXPROCS") == "" { // idle threads spin, on the processors that the application needs
		runtime.GOMAXPROCS(max(runtime.GOMAXPROCS(0)/4, 1))
	}
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	reload := make(chan os.Signal, 1)
	signal.Notify(reload, syscall.SIGHUP)
	defer signal.Stop(reload)
	f, err := loadRouter(path)
	if err != nil {
		return err
	}
	logs := logging.Open(os.Stderr, f.Log)
	f.Teach(logs.Secrets())
	defer logs.Close()
	r, err := router.Listen(ctx, f.routerSettings(), version, logs.Logger)
	if err != nil {
		return err
	}
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { r.Run(ctx) })
	notifier, err := newNotifier()
	if err == nil {
		err = notifier.Send("READY=1")
	}
	if err != nil {
		logs.Warn("cannot tell the service manager that the router is ready", "err", err)
	}
	logs.Info("router started", "cluster", f.Scope, "listen", f.Regent.Router.Listen.String(), "version", version)
	for {
		for _, line := range f.warnings {
			logs.Warn(line)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-reload:
		}
		if f, err = loadRouter(path); err == nil {
			err = r.Reload(f.routerSettings())
		}
		if err != nil {
			logs.Error("the configuration can't be reloaded; the current one stays", "err", err)
			continue
		}
		logs.Reload(f.Log)
		logs.Info("the configuration is reloaded")
	}
}

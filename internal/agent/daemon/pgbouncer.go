package daemon

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent"
	"github.com/pgregent/regent/internal/base/logging"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/proxy/pooler"
)

func loadPooler(path string) (clientFile, error) {
	f, err := loadClientFile(path, "regent.pgbouncer")
	switch {
	case err != nil:
		return f, err
	case f.Regent.PgBouncer.File == "":
		return f, fmt.Errorf("%s has no section `pgbouncer:` below `regent:`", path)
	case len(f.Regent.PgBouncer.Members) == 0:
		return f, fmt.Errorf("%s: regent.pgbouncer.members is not defined: "+
			"name the members' REST APIs, for example [10.0.0.11:8008, 10.0.0.12:8008]", path)
	}
	return f, nil
}

func (f clientFile) describePooler() string {
	p := f.Regent.PgBouncer
	lines := append(slices.Clone(f.warnings), fmt.Sprintf("Cluster %s is reached at %s.", f.Scope, strings.Join(p.Members, ", ")))
	for _, at := range p.Admin {
		lines = append(lines, fmt.Sprintf("PgBouncer's admin console is at %s, user %s.", at, p.Username))
	}
	for _, d := range p.Databases {
		lines = append(lines, fmt.Sprintf("%s gets a line for %s.", p.File, strings.TrimSpace(d.Name+" "+d.Options)))
	}
	return strings.Join(lines, "\n") +
		fmt.Sprintf("\nTransactions get %s to end, and a pause lasts %s at most.\n", p.DrainTimeout, p.PauseTimeout)
}

// CheckPooler prints how the PgBouncer sidecar understands the configuration at path.
func CheckPooler(path string, out io.Writer) error {
	f, err := loadPooler(path)
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(out, f.describePooler())
	return err
}

// GuardPooler is the sidecar's watchdog process: it resumes the pools when one pause reaches its time limit. The
// sidecar starts it, and talks to it through in and out.
func GuardPooler(ctx context.Context, in io.Reader, out io.Writer) error {
	oneProcessor()
	signal.Ignore(syscall.SIGHUP) // SIGHUP is meant for the sidecar, which reloads its file
	asked, stop := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	return pooler.Guard(ctx, in, out, asked.Done())
}

// RunPooler runs the PgBouncer sidecar until SIGTERM or SIGINT. SIGHUP reloads the configuration at path.
func RunPooler(ctx context.Context, path, version string) error {
	oneProcessor()
	f, err := loadPooler(path)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	reload := make(chan os.Signal, 1)
	signal.Notify(reload, syscall.SIGHUP)
	defer signal.Stop(reload)
	if err := pooler.Prepare(f.Regent.PgBouncer.File); err != nil {
		return err
	}
	logs := logging.Open(os.Stderr, f.Log)
	f.Teach(logs.Secrets())
	defer logs.Close()
	var pools sidecars
	defer pools.end(pooler.SeeThrough)
	take := func(f clientFile) {
		for _, line := range f.warnings {
			logs.Warn(line)
		}
		logs.Info("managing PgBouncer", "cluster", f.Scope, "version", version)
		pools.begin(poolerOptions(f.Config, f.client, logs.Logger))
	}
	for take(f); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-reload:
		}
		if next, err := loadPooler(path); err != nil {
			logs.Error("the configuration can't be reloaded; the current one stays", "err", err)
		} else {
			logs.Reload(next.Log)
			take(next)
		}
	}
}

func poolerOptions(c *config.Config, client *http.Client, log *slog.Logger) pooler.Options {
	o := pooler.Options{PgBouncer: c.Regent.PgBouncer, Scope: c.Scope, Client: client, Auth: c.Ctl.Auth, Log: log}
	if len(o.Members) == 0 {
		o.Members = []string{strings.TrimSuffix(c.REST.URL(), "/patroni")}
	}
	o.Guard = func() *exec.Cmd {
		// Use the running binary, not whatever is at its path now.
		return &exec.Cmd{Path: "/proc/self/exe", Args: []string{"regent", "pgbouncer", "--guard"}}
	}
	return o
}

// startSidecars starts the sidecars for the PgBouncer in the agent's file, if there is one. Call the result when the
// loop has ended.
func (d *daemon) startSidecars(a *agent.Agent) (end func()) {
	d.pools.begin(poolerOptions(d.local, d.peers.Client, d.log))
	return func() {
		d.hub.Close()
		if a.Snapshot().Phase == fsm.Stopped {
			d.pools.end(pooler.SeeThrough)
		} else {
			d.pools.end(0) // don't delay the next run, which may have a lease to renew
		}
	}
}

// reloadPools restarts the sidecars only if their settings have changed. New sidecars would miss a request to pause for
// a moment.
func (d *daemon) reloadPools(before, now *config.Config) {
	if slices.ContainsFunc(config.Diff(before, now), func(c config.Change) bool {
		return strings.HasPrefix(c.Path, "regent.pgbouncer") || strings.HasPrefix(c.Path, "ctl") || strings.HasPrefix(c.Path, "restapi")
	}) {
		d.pools.begin(poolerOptions(now, d.peers.Client, d.log))
	}
}

// sidecars runs the PgBouncer sidecars of the current settings.
type sidecars struct {
	mu      sync.Mutex
	ended   bool
	finish  *pooler.Finish
	admin   []config.Address   // the consoles of those that run
	cancel  context.CancelFunc // nil: none run
	running sync.WaitGroup
}

// begin replaces the running sidecars.
func (s *sidecars) begin(o pooler.Options) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return
	}
	var timeout time.Duration
	if slices.ContainsFunc(s.admin, func(at config.Address) bool { return !slices.Contains(o.Admin, at) }) {
		timeout = pooler.RetireWithin
	}
	s.stop(timeout, func() { s.finish.Replace(o.Admin) })
	ctx, cancel := context.WithCancel(context.Background())
	finish := pooler.NewFinish()
	s.cancel, s.finish, s.admin = cancel, finish, o.Admin
	s.running.Go(func() { pooler.Run(ctx, o, finish) })
}

// end stops the sidecars. They get the timeout to resume the pools that they have paused.
func (s *sidecars) end(timeout time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
	s.stop(timeout, s.finish.Stop)
}

func (s *sidecars) stop(timeout time.Duration, ask func()) {
	if s.cancel == nil {
		return
	}
	defer s.cancel()
	defer time.AfterFunc(timeout, s.cancel).Stop()
	ask()
	s.running.Wait()
	s.cancel = nil
}

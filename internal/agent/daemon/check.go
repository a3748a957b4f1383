package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/agent"
	"github.com/pgregent/regent/internal/base/tlsconf"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// CheckStart reports whether an agent would start. A port in use by this member's own agent or PostgreSQL is not an
// error: the agent would release its port, and PostgreSQL would be adopted.
func CheckStart(ctx context.Context, path string) error {
	d, err := prepare(path, handover{}, nil)
	if err != nil {
		return err
	}
	defer d.logs.Close() // flushes the warnings
	// An agent runs this check on its new binary before an upgrade. A failing login is no reason to keep the old binary.
	o, forUpgrade := d.hostOptions(), false
	if holder, err := agent.FindHolder(ctx, d.local.Postgres.DataDir); err == nil {
		o.IgnorePorts, forUpgrade = true, holder.PID == os.Getppid()
		_ = holder.Close() // only its pid was needed
	}
	runs := d.serverRuns(ctx)
	o.IgnorePorts = o.IgnorePorts || runs
	problems := config.CheckHost(d.local, o)
	d.warn(slices.DeleteFunc(slices.Clone(problems), func(p config.Problem) bool { return p.Severity == config.Error }))
	switch err := config.Errors(problems); {
	case err == nil && forUpgrade:
		return d.checkStored(ctx)
	case err != nil || !runs:
		return errors.Join(err, checkLoginFiles(d.local.Postgres), checkWatchdog(d.local))
	}
	return errors.Join(d.checkServer(ctx), checkWatchdog(d.local))
}

// checkLoginFiles is what can be known of the agent's own login while no server runs.
func checkLoginFiles(pg config.Postgres) error {
	who := pg.Superuser
	cloned := func(file string) bool { return strings.HasPrefix(file, pg.DataDir+"/") }
	if pg.UseUnixSocket || who.SSLMode == "disable" || slices.ContainsFunc([]string{who.SSLCert, who.SSLKey, who.SSLRootCert}, cloned) {
		return nil
	}
	files := tlsconf.Libpq{
		Mode: who.SSLMode, Cert: who.SSLCert, Key: who.SSLKey, Password: who.SSLPassword.Reveal(), RootCert: who.SSLRootCert,
	}
	if _, err := files.Config(pg.LocalHost); err != nil {
		return fmt.Errorf("the agent could not log in (postgresql.authentication.superuser): %w", err)
	}
	return nil
}

// checkServer reports whether the agent could manage the running PostgreSQL.
func (d *daemon) checkServer(ctx context.Context) error {
	set, pg, _, err := agent.Translate(d.local, nil, false)
	if err != nil {
		return err
	}
	at := d.local.Postgres.ConnectAddress
	reads := set.UsePgRewind || slices.ContainsFunc(set.Slots, events.PermanentSlot.Logical)
	wrong, doubts := pgmgr.CheckLogins(ctx, pg, events.Upstream{Host: at.Host, Port: at.Port}, reads)
	for _, doubt := range doubts {
		d.log.Warn("a login could not be verified", "err", doubt)
	}
	if unit := debianUnitOf(pg.DataDir); unit != "" {
		wrong = append(wrong, fmt.Errorf("PostgreSQL runs in Debian's unit %[1]s, which would stop it when the agent restarts it. "+
			"Run `systemctl mask %[1]s`; PostgreSQL keeps running", unit))
	}
	return errors.Join(wrong...)
}

// checkHost refuses to start, before anything is changed, if PostgreSQL could not be started on this host. If
// PostgreSQL is already running it only logs the problem, because a running server needs its agent.
func (d *daemon) checkHost(ctx context.Context) error {
	runs := d.serverRuns(ctx)
	o := d.hostOptions()
	o.AnyContent = true
	o.IgnorePorts = runs || d.cutoverDone != nil || d.migration != nil // the previous run's store is still open, and uses its port
	problems := config.CheckHost(d.local, o)
	if err := config.Errors(problems); err != nil {
		if !runs {
			return err
		}
		d.log.Error("PostgreSQL is running, but could not be restarted with this configuration: fix that before its next restart", "err", err)
	}
	d.warn(problems)
	return nil
}

func (d *daemon) hostOptions() config.HostOptions {
	return config.HostOptions{Path: os.Getenv("PATH"), Unfinished: pgmgr.Unfinished(d.local.Regent.RunDir)}
}

// serverRuns reports whether a PostgreSQL of the data directory may be running. One that
// can't be ruled out counts as running.
func (d *daemon) serverRuns(ctx context.Context) bool {
	if _, err := os.Lstat(filepath.Join(d.local.Postgres.DataDir, "postmaster.pid")); err == nil {
		return true
	}
	return d.keeperGuards(ctx)
}

// keeperGuards reports whether a keeper says that PostgreSQL runs.
func (d *daemon) keeperGuards(ctx context.Context) bool {
	probeCtx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	st, err := keeper.Peek(probeCtx, d.local.Regent.RunDir)
	return err == nil && st.Alive
}

// withAdvice adds advice for the operator to DNS and permission errors. denied is the advice for a permission error.
func withAdvice(err error, denied string) error {
	switch {
	case errors.As(err, new(*net.DNSError)):
		return fmt.Errorf("%w: correct the name, or make it known to the resolver (/etc/hosts, DNS)", err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: %s", err, denied)
	}
	return err
}

// ownRunDir refuses a run directory whose keeper manages another data directory, because the agent could never start
// PostgreSQL through it. A keeper that doesn't answer is dealt with later, by the agent.
func ownRunDir(ctx context.Context, runDir, dataDir string) error {
	probeCtx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	st, err := keeper.Peek(probeCtx, runDir)
	if err != nil {
		return nil
	}
	mine, err := keeper.Resolve(dataDir)
	if err != nil || st.DataDir == mine {
		return err
	}
	return fmt.Errorf("regent.run_dir %s belongs to the keeper (pid %d) of data directory %s: give this member a run "+
		"directory of its own", runDir, st.KeeperPID, st.DataDir)
}

package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

const (
	// readyPoll is the initial interval between probes of a server that was just started. It grows with the wait.
	readyPoll = 5 * time.Millisecond
	// lockWithin is how soon a new server must have locked its data directory, which normally takes milliseconds. A server
	// that has not done so is hung, and would be waited for forever. A long recovery comes only after that step.
	lockWithin = 30 * time.Second
	// logKept is how much of the server's log goes into the error of a failed start.
	logKept = 4 << 10
)

// StartOptions say what is to be started.
type StartOptions struct {
	// Standby starts the server in recovery, following Upstream, or detached if that is nil. Otherwise the server starts
	// as a primary, which needs a Grant.
	Standby  bool
	Upstream *events.Upstream
	// Timeline is the cluster's last timeline, and Position is how far it is known to go. A standby follows no timeline
	// from the archive that would discard any of that. 0 means unknown.
	Timeline events.Timeline
	Position events.LSN
	// Grant arms the keeper before the server is started (S3).
	Grant *keeper.Grant
	// Timeout limits the wait until the server accepts connections. 0 means Config.StartTimeout.
	Timeout time.Duration
	// Diverged is true for a standby leader that is known to have diverged from the remote.
	Diverged bool
}

// Start writes the configuration, starts the server through the keeper, and returns nil once it accepts connections. If
// a server with the wanted role is already running, Start waits for it, and extends its grant or calls Follow.
//
// Start returns ErrRefused if:
//
//   - a server with the other role is running, or one that the keeper does not know;
//   - an operation left the directory unfinished;
//   - a primary is wanted from a directory that was last in recovery or comes from a base backup. That would fork
//     history without a new timeline. Start it as a standby and promote it.
//
// ErrUnavailable means that the server exited while starting, and the error has its last log lines. ErrUnknown means
// that it runs but was not ready when the timeout or ctx ended.
func (m *Manager) Start(ctx context.Context, o StartOptions) error { return m.start(ctx, o, nil) }

// start is Start with changes of the configuration that are not to take effect yet.
func (m *Manager) start(ctx context.Context, o StartOptions, deferred ParameterChanges) error {
	const op = "start PostgreSQL"
	cfg := m.Config()
	ks, err := m.Keeper.Status(ctx)
	if err != nil {
		return fromKeeper(op, err)
	}
	if left := pgCtlNeeds(ks, mono.Now()); left > 0 {
		if !routines.Pause(ctx, left) {
			return Unavailable(op, context.Cause(ctx))
		}
		return m.start(ctx, o, deferred)
	}
	timeout := o.Timeout
	if timeout <= 0 {
		timeout = cfg.startLimit()
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if pid := m.unmanagedPID(ks); ks.PID == 0 && pid != 0 {
		return Refused(op, fmt.Errorf("a server unknown to the keeper is running in %s (pid %d)", cfg.DataDir, pid))
	}
	if ks.Alive {
		return m.startRunning(ctx, ks, o)
	}
	if k, _ := m.Marked(); k.mayLead() { // the archive may have other WAL under the names of the local files
		return m.launch(ctx, o, deferred, k.Timeline, "--restore_command=")
	}
	if m.mustShunArchive(ctx, o) {
		m.Log.Warn("this data has diverged from the remote's, and starts without restore_command")
		return m.launch(ctx, o, deferred, m.KnownControl().Timeline(), "--restore_command=")
	}
	first := m.PinBeforeStart(ctx, o)
	if err = m.launch(ctx, o, deferred, first); errors.Is(err, ErrUnavailable) {
		if known := lastWithHistory(cfg, first); known != first && known >= m.KnownControl().Timeline() {
			return m.launch(ctx, o, deferred, known) // the archive has not delivered that history
		}
		if pin := m.timelineToPin(ctx, o); pin != 0 {
			return m.launch(ctx, o, deferred, pin)
		}
	}
	return err
}

// pgCtlNeeds returns how much longer a server that was stopped from outside must stay down. pg_ctl looks for postmaster.pid every
// 100 ms. If it finds the next server's, it waits until its timeout, and fails. An adopted server's exit code is unknown.
// This is for standbys and older keepers. For an armed server the keeper has waited already (S65), so the two waits never add up.
func pgCtlNeeds(ks keeper.Status, now events.Instant) time.Duration {
	x := ks.LastExit
	if ks.Alive || x == nil || x.Ours || x.Awaited || x.Signal != 0 || x.Code > 0 || x.At > now {
		return 0
	}
	return 300*time.Millisecond - now.Sub(x.At)
}

// launch is Start when no server runs. A standby is pinned to a timeline, unless that is 0.
func (m *Manager) launch(ctx context.Context, o StartOptions, deferred ParameterChanges, pin events.Timeline, args ...string) error {
	const op = "start PostgreSQL"
	if err := m.Guard.beforeStart(m.Config(), o.Standby, pin); err != nil {
		m.Log.Warn("cannot limit the calls of restore_command", "err", err)
	}
	m.RepairMode()
	m.setOwnLabelAside()
	req, err := m.prepareStart(ctx, o)
	if err != nil {
		return err
	}
	if err := dropIdentityOfBackup(m.Config()); err != nil {
		return Unavailable(op, err)
	}
	req.Args = append(req.Args, args...)
	if pin != 0 {
		req.Args = append(req.Args, fmt.Sprintf("--recovery_target_timeline=%d", pin))
	}
	for name, change := range deferred {
		req.Args = append(req.Args, "--"+name+"="+change.Old)
	}
	m.setRaised(deferred.and(m.raisedNow()))
	said := watchLogs(m.Config())
	if _, err := m.Keeper.Start(ctx, req); err != nil {
		return fromKeeper(op, err)
	}
	m.Log.Info("started PostgreSQL; its log is in this file, unless logging_collector is on", "file", req.LogFile)
	err = m.awaitReady(ctx, op, said)
	// The data may need more than is configured, as prepared transactions do. But the lower value may also be the cure for a start
	// that fails, so the two are tried in turn.
	m.formerLimits.Store(!o.Standby && errors.Is(err, ErrUnavailable) && !m.formerLimits.Load())
	if err != nil {
		return err
	}
	m.endNotesOfCopy()
	return nil
}

// startRunning is Start when a server is there already.
func (m *Manager) startRunning(ctx context.Context, ks keeper.Status, o StartOptions) error {
	const op = "start PostgreSQL"
	if ks.PID == 0 || ks.Fencing {
		return Refused(op, errors.New("the previous server is still shutting down"))
	}
	if err := m.permit(ctx, o); err != nil {
		return fromKeeper(op, err)
	}
	if err := m.awaitReady(ctx, op, watchLogs(m.Config())); err != nil {
		return err
	}
	err := m.withKept(ctx, op, func(conn *pgconn.PgConn) error {
		recovering, err := isRecovering(ctx, conn)
		if err == nil && recovering != o.Standby {
			return Refused("check the role", fmt.Errorf("it is already running, in recovery: %t", recovering))
		}
		return err
	})
	if err != nil || !o.Standby {
		return err
	}
	return m.Repoint(ctx, o.Upstream, false)
}

// permit extends a running primary's deadline to the grant in the start options.
func (m *Manager) permit(ctx context.Context, o StartOptions) error {
	if o.Standby || o.Grant == nil {
		return nil
	}
	return m.Keeper.Extend(ctx, *o.Grant)
}

// prepareStart checks the directory, updates its files, and builds the keeper's request.
func (m *Manager) prepareStart(ctx context.Context, o StartOptions) (keeper.StartRequest, error) {
	const op = "start PostgreSQL"
	none := keeper.StartRequest{}
	cfg := m.Config()
	if err := m.EndLeftovers(ctx); err != nil {
		return none, fmt.Errorf("%s: %w", op, err)
	}
	m.dropEndedMarker()
	k, marked := m.Marked()
	firstStart, detached := k.Whole && !o.Standby, o.Standby && o.Upstream == nil
	if marked && !firstStart && !(k.mayLead() && detached) {
		return none, Refused(op, fmt.Errorf("the data directory was %s", k.Describe()))
	}
	if err := m.checkDataVersion(ctx); err != nil {
		return none, err
	}
	control, err := m.Control(ctx)
	if err != nil {
		return none, err
	}
	role := RoleReplica
	if !o.Standby {
		role = RolePrimary
		if err := m.mayStartAsPrimary(control, o); err != nil {
			return none, err
		}
	} else if err := mustOwnControl(cfg, control); err != nil {
		return none, Refused(op, err)
	} else {
		m.dropReserved(control)
		m.dropHalfReceived(ctx, control)
	}
	if _, err := m.WriteConfig(ctx, role, o.Upstream); err != nil {
		return none, err
	}
	if err := m.ClearStalePID(); err != nil {
		return none, Unavailable(op, err)
	}
	params, err := m.startParameters(ctx, cfg)
	if err != nil {
		return none, err
	}
	if o.Standby && control.WasStandby() {
		m.installSlots(control, params)
	}
	if o.Standby && cfg.Standby == nil {
		m.yieldSlots(ctx)
	}
	shareWithGroup(cfg)
	held := m.holdWorkers(ctx, params, control, o.Standby)
	args, raised := cfg.CommandLine(params, control, o.Standby || m.formerLimits.Load() && !cfg.Held)
	args = append(args, held...)
	if len(raised) > 0 {
		m.Log.Warn("the control file requires higher parameter values than are configured; a restart is pending", "raised",
			string(raised.Document()))
	}
	m.setRaised(raised)
	if firstStart {
		if err := m.Unmark(); err != nil { // from here on clients may write
			return none, err
		}
	}
	adj, _ := os.ReadFile(oomFile) // if this system has none, nothing is adjusted
	req := keeper.StartRequest{Args: args, Env: serverEnv(string(adj)), LogFile: m.usableLog(), Grant: o.Grant}
	req.Args[0] = cfg.BinaryPath("postgres")
	if real, err := filepath.EvalSymlinks(req.Args[0]); err == nil && !keeper.IsServer(req.Args[0]) {
		req.Args[0] = real // the keeper recognizes a server by its binary's name
	}
	return req, nil
}

// usableLog returns the file for the server's output. A server without a log is better than none.
func (m *Manager) usableLog() string {
	path := m.Config().LogFile()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		m.Log.Warn("cannot open PostgreSQL's log; its output is discarded until its next start", "err", err)
		return os.DevNull
	}
	_ = f.Close() // nothing was written
	return path
}

// mayStartAsPrimary refuses a start that would create a second history on one timeline. Otherwise it removes the signal
// files.
func (m *Manager) mayStartAsPrimary(c pgdata.Control, o StartOptions) error {
	const op = "start PostgreSQL as a primary"
	dir := m.Config().DataDir
	switch {
	case o.Grant == nil:
		return Refused(op, errors.New("there is no grant"))
	case o.Upstream != nil:
		return Refused(op, errors.New("a primary has no upstream"))
	case c.WasStandby():
		return Refused(op, fmt.Errorf("it was last run as a standby (%q), so it has to be promoted", c.State))
	case disk.Exists(filepath.Join(dir, BackupLabel)):
		return Refused(op, errors.New("it comes from a base backup or a rewind, so it has to be promoted"))
	}
	for _, name := range []string{StandbySignal, RecoverySignal} {
		if err := disk.Remove(filepath.Join(dir, name)); err != nil {
			return Unavailable(op, err)
		}
	}
	return Unavailable(op, atomicfile.SyncDir(dir))
}

// awaitReady waits until the server accepts connections or exits, or until ctx ends. It kills a server that hangs
// before it has locked its data directory. It applies configuration changes meanwhile, because the start may be waiting
// for one.
func (m *Manager) awaitReady(ctx context.Context, op string, said func() string) error {
	waiting, stop := context.WithCancel(ctx)
	down := make(chan error, 1)
	go func() { down <- m.Keeper.WaitDown(waiting) }()
	defer func() {
		stop()
		if down != nil {
			<-down
		}
	}()
	var last error
	began := time.Now()
	lockBy := began.Add(lockWithin)
	_, written := m.configCounts()
	told := reloadState{count: written}
	for {
		if !lockBy.IsZero() && time.Now().After(lockBy) {
			lockBy = time.Time{}
			m.killHungStart(ctx)
		}
		m.configureStarting(ctx, &told)
		err := m.tryConnect(ctx)
		if err == nil {
			return nil
		}
		if code := SQLCode(err); code != "" && code != CodeCannotConnectNow || WrongLogin(err) && m.ForeignPostmaster() != 0 {
			return nil // it is up, even if it rejects the agent or is full
		}
		if errors.Is(err, ErrBroken) && !WrongLogin(err) {
			return fmt.Errorf("%s: %w", op, err)
		}
		if last == nil || !errors.Is(err, context.DeadlineExceeded) {
			last = err // an attempt that the agent's own deadline cut short says nothing
		}
		select {
		case err := <-down:
			down = nil
			if err != nil && ctx.Err() == nil {
				return fromKeeper(op, err)
			}
			if err == nil {
				return Unavailable(op, fmt.Errorf("the server exited while starting: %s", said()))
			}
			return m.notReady(ctx, op, last)
		case <-ctx.Done():
			return m.notReady(ctx, op, last)
		case <-time.After(min(max(readyPoll, time.Since(began)/100), time.Second)):
		}
	}
}

// tryConnect opens the agent's sessions, before clients can take all connections.
// It doesn't try at a postmaster that has written no status yet. That may listen already, and would log a refusal.
func (m *Manager) tryConnect(ctx context.Context) error {
	pid, status := postmasterStatus(m.Config().DataDir)
	if status == "" && pid != 0 && pid == m.ForeignPostmaster() && !openDespiteStatus(ctx, m.Config()) {
		return &pgconn.PgError{Severity: "FATAL", Code: CodeCannotConnectNow, Message: "the database system is starting up"}
	}
	_, err := m.Monitor.Ask(ctx, m.Config())
	if err == nil {
		m.keepSession(ctx)
	}
	return err
}

// reloadState is the number of the last configuration that was applied to a starting server, and when to retry.
type reloadState struct {
	count int
	again time.Time
}

// configureStarting applies the configuration to a starting server, if it has changed.
func (m *Manager) configureStarting(ctx context.Context, told *reloadState) {
	given, _ := m.configCounts()
	if given == told.count || time.Now().Before(told.again) {
		return
	}
	told.again = time.Now().Add(time.Second)
	_, err := m.rewriteConfig(ctx)
	if err == nil {
		err = m.SignalReload(ctx)
	}
	if err != nil {
		m.Log.Debug("could not apply the new configuration to the starting server", "err", err)
		return
	}
	told.count = given
}

// killHungStart kills a server that has not locked its data directory, so that it can be started again.
func (m *Manager) killHungStart(ctx context.Context) {
	ks, err := m.Keeper.Status(ctx)
	pid, unread := readPID(m.Config().DataDir)
	if err != nil || unread != nil || ks.PID == 0 || pid == ks.PID {
		return
	}
	m.Log.Warn("PostgreSQL hangs before locking its data directory; killing it so that it can be started again",
		"pid", ks.PID, "after", lockWithin)
	if err := m.Keeper.Stop(ctx, keeper.StopKill); err != nil {
		m.Log.Warn("cannot kill the hung PostgreSQL", "pid", ks.PID, "err", err)
	}
}

func (m *Manager) notReady(ctx context.Context, op string, last error) error {
	why := "no connection attempt has finished"
	if last != nil {
		why = whyNotReady(last)
	}
	return unknown(op, fmt.Errorf("it is running but doesn't accept connections (%s): %w", why, context.Cause(ctx)))
}

// watchLogs returns a function that reads the end of what the server logs from now on. Most reasons for a failed start
// come after logging_collector has taken over.
func watchLogs(c Config) func() string {
	collected := func() string {
		files, _ := os.ReadFile(c.DataPath("current_logfiles")) // a format and a path on each line; absent without a collector
		line, _, _ := strings.Cut(string(files), "\n")
		if _, path, found := strings.Cut(line, " "); found {
			return pgconf.RelativeTo(c.DataDir, path)
		}
		return c.LogFile()
	}
	before := map[string]int64{c.LogFile(): disk.Size(c.LogFile()), collected(): disk.Size(collected())}
	return func() string {
		path := collected()
		if disk.Size(path) <= before[path] {
			path = c.LogFile()
		}
		return LogSince(path, before[path])
	}
}

// LogSince is the end of what was logged after the file had the given size.
func LogSince(path string, size int64) string {
	return cmp.Or(pgproc.LastLines(disk.ReadEnd(path, size, logKept), 6), "it left no log")
}

// PollsSlowly reports whether a standby waits PostgreSQL's default wal_retrieve_retry_interval before it retries its
// upstream. That is so if it has a restore_command, which a shorter interval would run almost continuously.
func (m *Manager) PollsSlowly() bool { return m.Config().StandbyRestoreCommand() != "" }

// RetryUpstream has a standby that waits for wal_retrieve_retry_interval try its archive and its upstream now.
func (m *Manager) RetryUpstream() {
	SignalProcess(m.Config(), pgproc.KindStartup, syscall.SIGHUP)
}

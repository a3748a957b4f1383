package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent"
	"github.com/pgregent/regent/internal/agent/api"
	"github.com/pgregent/regent/internal/agent/metrics"
	"github.com/pgregent/regent/internal/agent/sensors"
	"github.com/pgregent/regent/internal/base/logging"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/cutover"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/explain/replay"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/backups"
	"github.com/pgregent/regent/internal/proxy/pooler"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/restore"
)

// daemon holds the parts of the agent's process, in the order in which they are created. close releases them in reverse
// order.
type daemon struct {
	handover // from the run before this one

	path    string
	version string // of this binary
	environ []string
	binary  string // the path it was started from, where upgrades are looked for
	log     *slog.Logger
	logs    *logging.Log // behind log
	// upgrade holds a pending upgrade request.
	upgrade   chan struct{}
	waiting   []net.Conn // the processes that requested the upgrade that ends the loop
	asked     os.Signal  // the signal that asked for a shutdown; owned by run until that returns
	keeperBin string

	preread config.Preread
	started *config.Config // what local was when the store was opened

	reloading sync.Mutex // held through a reload: signals and the REST API ask for one
	checking  sync.Mutex // the same for the check of a new binary

	mu     sync.Mutex     // guards local, file and warned
	local  *config.Config // replaced by a reload; only the reload may read it without mu
	file   *config.Config // the file as written; local differs by naming the active store
	warned map[string]bool

	moved     stores.Moved // the record of the last DCS migration
	targeting sync.Mutex   // guards target
	target    targetStore

	cutover *cutover.Member

	lock    *agent.Lock
	journal *journal.Journal
	resume  fsm.State
	source  *agent.SnapshotSource
	store   dcs.Store
	keeper  *agent.Keeper
	pg      *pgmgr.Manager
	server  *api.Server
	service *systemdService
	peers   *peers
	hub     *pooler.Hub
	pools   sidecars
	ready   *sensors.Readiness
	servers *sensors.StoreChecker
	backups *backups.Tracker
	catalog sensors.Catalog
	certs   sensors.Certificates
	disks   sensors.Disks
	plan    config.ActivePlan
	changes health.PlannedWatch

	mounted  *mountedCertificate // nil without regent.container.tls_dir
	declared *mountedDeclaration // nil without regent.container.dynamic

	newcomer atomic.Bool // this member did not exist before this start
}

// prepare reads the configuration and finds the binaries. Nothing has been changed if it fails. If logs is nil, it logs
// to stderr only.
func prepare(path string, from handover, logs *logging.Log) (*daemon, error) {
	d := &daemon{path: path, environ: os.Environ(), logs: logs, warned: map[string]bool{}, upgrade: make(chan struct{}, 1), handover: from}
	if err := d.configure(); err != nil {
		return nil, err
	}
	var err error
	if d.binary, err = binaryPath(); err != nil {
		return nil, err
	}
	if d.keeperBin, err = keeper.FindBinary(d.binary); err != nil {
		return nil, err
	}
	return d, nil
}

// configure reads and validates the file; nothing has been touched when it fails.
func (d *daemon) configure() error {
	local, err := config.Load(d.path, d.environ)
	if err != nil {
		return err
	}
	local, problems, err := validate(local, clusterExists)
	if err != nil {
		return err
	}
	if err := refuseRoot(os.Geteuid(), d.path); err != nil {
		return err
	}
	d.file = local
	if d.migration != nil {
		d.moved = d.migration.moved
	} else if d.moved, err = stores.ReadMoved(local.Regent.RunDir); err != nil {
		// If the directory is inaccessible, that is the more useful error.
		return errors.Join(makeRunDir(local.Regent.RunDir), err)
	}
	if d.local, err = d.activeConfig(local); err != nil {
		return err
	}
	d.started = d.local
	if d.cutoverDone != nil {
		d.started = d.cutoverDone.started
	}
	if d.logs == nil {
		o := local.Log
		o.Dir = ""
		d.logs = logging.Open(os.Stderr, o)
	} else {
		d.logs.Reload(local.Log)
	}
	d.log = d.logs.Logger
	d.learnSecrets(local)
	d.warn(problems)
	return d.newVoterFits()
}

func refuseRoot(uid int, path string) error {
	if uid != 0 {
		return nil
	}
	return errors.New("the agent must not run as root, because PostgreSQL refuses to: run it as the user that owns " +
		"the data directory, for example: su postgres -c '" + strings.TrimSpace("regent agent "+path) + "'")
}

func makeRunDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("make regent.run_dir: %w: name a directory that this user may write, or create it for it", err)
	}
	return nil
}

// assemble creates all parts that can be created without waiting.
func (d *daemon) assemble(ctx context.Context) error {
	c := d.local
	if err := makeRunDir(c.Regent.RunDir); err != nil {
		return err
	}
	if in := c.Regent.Container; in.TLSDir != "" {
		d.mounted = &mountedCertificate{Dir: in.TLSDir, Copy: in.TLSCopy, Log: d.log}
		d.mounted.Prepare()
	}
	d.certs.Loading(c)()
	d.plan.Load(c.Source, d.log)
	d.peers, d.backups = newPeers(c, d.log), backups.NewTracker(c.Regent.RunDir, d.log)
	d.backups.Expect(c.Regent.Backup.MaxAge, c.Regent.Backup.VerifyMaxAge())
	var err error
	if d.lock, err = agent.LockDataDir(c.Postgres.DataDir, string(c.Name)); err != nil {
		return withAdvice(err,
			"name a data directory (postgresql.data_dir) that the agent's user may reach, or fix the permissions of its parent directories")
	}
	if err := ownRunDir(ctx, c.Regent.RunDir, c.Postgres.DataDir); err != nil {
		return err
	}
	if err := d.checkHost(ctx); err != nil {
		return err
	}
	if err := d.openJournal(); err != nil {
		return err
	}
	d.keeper = agent.NewKeeper(keeper.LaunchConfig{
		Binary: d.keeperBin, RunDir: c.Regent.RunDir, DataDir: c.Postgres.DataDir,
		LogFile: filepath.Join(c.Regent.RunDir, "keeper.log"),
	}, d.log)
	_, pgc, problems, err := agent.Translate(c, nil, false)
	if err != nil {
		return err
	}
	d.warn(problems)
	if d.pg, err = pgmgr.New(pgc, d.keeper, d.log); err != nil {
		return err
	}
	if err := d.pg.ReviewInterrupted(ctx); err != nil {
		d.log.Warn("cannot tell whether an interrupted pg_rewind has left usable data", "err", err)
	}
	// Do this before the first probe, so that a process that reuses a dead postmaster's pid is not mistaken for it.
	if err := d.pg.ClearStaleLocks(ctx); err != nil {
		d.log.Warn("a stale lock file may keep PostgreSQL from starting", "err", err)
	}
	return d.openStore(ctx)
}

func (d *daemon) openJournal() error {
	hash, err := replay.BinaryHash()
	if err != nil {
		return err
	}
	d.source = &agent.SnapshotSource{Binary: hash}
	c := d.local.Regent
	j, found, err := journal.Open(c.JournalDir, journal.Options{
		MaxSize: c.JournalMaxSize, Snapshot: d.source.Snapshot, Logger: d.log,
	})
	if err != nil {
		return fmt.Errorf("open regent.journal.dir: %w: each member needs a journal directory of its own", err)
	}
	d.journal = j
	if d.resume, err = replay.Resume(found); err != nil {
		d.log.Warn("cannot resume from the journal; it stays readable, and a new epoch begins", "err", err)
		j.StartEpoch(err.Error())
	}
	return nil
}

func (d *daemon) openStore(ctx context.Context) error {
	if d.migration != nil {
		d.store = d.migration.target.store
		return nil
	}
	if d.cutoverDone != nil {
		d.store = d.cutoverDone.store
		return nil
	}
	store, err := onceDiscovered(ctx, d.log, func() (dcs.Store, error) { return openStore(ctx, d.local, d.log) })
	if err != nil {
		return err
	}
	d.store = store
	return nil
}

// reopenStore opens a second client of an external store. It gets no logger, since it lives for one write.
func (d *daemon) reopenStore(ctx context.Context) (dcs.Store, error) {
	d.mu.Lock()
	local := d.local
	d.mu.Unlock()
	if local.Store == "raft" {
		return nil, errors.New("the embedded store has only one client")
	}
	return stores.Open(ctx, local, slog.New(slog.DiscardHandler))
}

// settings is called by the agent whenever the dynamic configuration has changed.
func (d *daemon) settings(dynamic []byte, patroni bool) (events.Settings, pgmgr.Config, error) {
	d.mu.Lock()
	local, file := d.local, d.file
	d.mu.Unlock()
	d.backups.Expect(local.Regent.Backup.MaxAge, local.Regent.Backup.VerifyMaxAge())
	set, pgc, problems, err := agent.TranslatePreread(&d.preread, local, dynamic, patroni)
	d.warn(problems)
	if target, ok := file.Target(); ok {
		set.HasTarget = stores.Describe(target) != stores.Describe(local)
	}
	if err == nil {
		cutover.Adjust(d.cutover.Note(), &pgc)
		d.keeper.Back(watchdogOf(local.Watchdog, set.TTL), set.TTL)
		farewell, err := agent.Farewell(pgc.Callbacks, local.Scope)
		if err != nil {
			d.log.Warn("a callback can't be run", "err", err)
		}
		d.keeper.Farewell(farewell)
	}
	return set, pgc, err
}

// warn logs each configuration problem only once, because the settings are translated repeatedly.
func (d *daemon) warn(problems []config.Problem) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, line := range config.StartLines(problems) {
		if !d.warned[line] {
			d.warned[line] = true
			d.log.Warn(line)
		}
	}
}

// credentials returns the credentials for the other members' REST APIs.
func (d *daemon) credentials() (username, password string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.local.Ctl.Auth.Username, d.local.Ctl.Auth.Password.Reveal()
}

// run runs the parts until the agent ends, in the order of the table in docs/dev/ARCHITECTURE.md.
func (d *daemon) run(ctx context.Context, signals <-chan os.Signal) (*agent.Agent, error) {
	notifier, err := newNotifier()
	if err != nil {
		d.log.Warn("cannot send the agent's status to the service manager", "err", err)
	}
	d.service = newSystemdService(notifier, d.log)
	meter, book := metrics.New(d.version, d.journal), chronicle.Open(d.journal.Dir())
	twin := &twinCheck{
		name: d.local.Name, scope: d.local.Scope, mine: d.local.REST.URL(), store: d.store, peers: d.peers.Client,
		upgrade: d.upgrade, reloaded: d.service.Reloaded, fits: d.checkMayJoin, log: d.log,
	}
	d.hub = d.newHub()
	a := agent.New(agent.Options{
		Name: d.local.Name, Scope: d.local.Scope, Version: d.version, Compat: d.local.Regent.Compat, Settings: d.settings,
		Preread: &d.preread, Path: d.keyPath(),
		Store: meter.Store(d.store), Postgres: d.pg, Keeper: d.keeper, Journal: d.journal, DataDir: d.local.Postgres.DataDir,
		Peers: d.peers.Client, Credentials: d.credentials, Resume: d.resume, Snapshots: d.source, Log: d.log, Secrets: d.logs.Secrets(),
		Passes: d.passes, Admit: twin.late, AdmitCopy: d.copyFits, Target: d.openTarget, Arrived: d.moved.Epoch, KeeperBase: d.moved.Base,
		Meter: listeners{meter, book, d.service, &d.changes, d.refusal}, Beat: d.service.Beat, BeatEvery: d.service.Every(),
		Reopen: d.reopenStore, Prepare: d.hub.Prepare, Hold: d.hub.Hold,
	})
	asked, err := twin.early(ctx, signals)
	if err != nil {
		return a, err
	}
	if asked != nil && !d.keeperGuards(ctx) {
		d.log.Info("the agent was asked to end before it began; nothing was touched")
		return a, nil
	}
	d.declare(ctx, twin.done)
	d.ready, d.servers = sensors.NewReadiness(restore.New(d.pg), a.Snapshot, d.log), sensors.NewStoreChecker(d.store, a.Snapshot)
	d.disks.Volumes = d.pg.Volumes
	d.certs.Served, d.certs.Witnesses = d.pg.ServedTLS, func() []health.StoreVoter { return d.witnesses(a.Snapshot()) }
	server, err := d.listen(a, meter, book)
	if err != nil {
		return a, err
	}
	d.server = server
	var parts sync.WaitGroup
	partsCtx, stopParts := context.WithCancel(ctx)
	defer parts.Wait()
	defer stopParts()
	defer d.startSidecars(a)()
	d.catalog.Queue = book.SetQueue
	d.startChores(partsCtx, &parts, a)
	parts.Go(func() { book.Keep(partsCtx, d.log) })
	parts.Go(func() { d.disks.Watch(partsCtx, a.Snapshot) })
	apiCtx, stopAPI := context.WithCancel(partsCtx)
	defer stopAPI()
	d.followContainer(apiCtx, &parts, a) // a reload needs the API
	parts.Go(func() {
		if err := server.Run(apiCtx); err != nil {
			d.log.Error("the REST API ended", "err", err)
		}
	})
	parts.Go(func() { d.handleSignals(partsCtx, a, asked, signals, stopAPI) })
	loopCtx, stopLoop := context.WithCancelCause(ctx)
	defer stopLoop(nil)
	parts.Go(func() { d.upgrades(partsCtx, a, stopLoop) })
	parts.Go(func() { d.cutover.Beside(partsCtx, runningAgent{a, stopLoop}) })
	if d.migration != nil {
		parts.Go(func() { d.migration.leave(partsCtx, d, a) })
	}
	d.log.Info("agent started", "node", string(d.local.Name), "cluster", d.local.Scope, "version", d.version)
	return a, a.Run(loopCtx)
}

// startChores starts the parts that run beside the loop until ctx ends.
func (d *daemon) startChores(ctx context.Context, parts *sync.WaitGroup, a *agent.Agent) {
	parts.Go(func() { d.pg.KeepLogShort(ctx) })
	d.mu.Lock()
	local := d.local
	d.mu.Unlock()
	parts.Go(func() { d.warn(config.CheckWALDump(ctx, local, os.Getenv("PATH"))) })
	parts.Go(func() { d.ready.Run(ctx) })
	parts.Go(func() { d.servers.Run(ctx) })
	d.catalog.Log, d.catalog.Defaults = d.log, d.hub.SetDefaults
	d.catalog.Postgres = func() config.Postgres {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.local.Postgres
	}
	parts.Go(func() { d.catalog.Run(ctx, a) })
	d.backups.Watch(backups.Member{Name: local.Name, DataDir: local.Postgres.DataDir, Store: d.store})
	parts.Go(func() { d.backups.Run(ctx) })
	parts.Go(func() {
		if err := d.journal.Run(ctx); err != nil {
			d.log.Error("the journal ended", "err", err)
		}
	})
}

// passes gets each view of the store before the state machine does.
func (d *daemon) passes(v dcs.View) bool {
	d.backups.Observe(v)
	return d.cutover.Passes(v)
}

// listen creates the REST API server.
func (d *daemon) listen(a *agent.Agent, meter *metrics.Meter, book *chronicle.Book) (*api.Server, error) {
	return api.New(api.Options{
		Name: d.local.Name, Scope: d.local.Scope, Version: d.version, Compat: d.local.Regent.Compat,
		Agent: a, Store: d.store, Peers: d.peers.Client, Meter: meter, Settings: d.local.REST, Log: d.log,
		Journal: d.journal, Book: book, Progress: d.pg.Progress, Quiet: a.Quiet, CheckClone: d.pg.CheckClone, ExamineRemote: d.pg.ExamineRemote,
		Ask: func(ctx context.Context, id string, ev events.Event) (bool, string, error) {
			ans, err := a.Ask(ctx, id, ev)
			return ans.OK, ans.Text, err
		},
		Tell: func(ev events.Event) {
			if err := a.Submit(ev); err != nil {
				d.log.Debug("the state machine rejected an event", "kind", string(ev.Kind()), "err", err)
			}
		},
		Reload: func() error { return d.reload(a) }, Target: d.describeTarget, Vitals: a.Vitals(), Electing: a.ExpectChange,
		Poolers: d.hub, Upgrade: d.upgradeAsked(a), Closed: d.closedToClients, Secrets: d.logs.Secrets(),
		Readiness: d.ready.Latest, StoreDown: d.servers.Down, StoreVoters: d.servers.Voters, Rejections: d.pg.Rejections,
		Disks: d.disks.Measure, TryLogin: d.pg.TryLogin, Waiting: d.waitingSinceReload, Catalog: d.catalog.Latest,
		Certificates: d.certs.InUse, Backups: d.backups.Report, SlowestStoreCall: a.SlowestStoreCall, Plan: d.plan.Get, Planned: &d.changes,
		CheckConfig: func(current, next []byte) error {
			return errors.Join(config.Errors(config.Introduced(current, next)),
				config.ChangeKeptByAll(current, next, a.Snapshot().Store.View.Members))
		},
	})
}

// close releases what assemble created. It ends the keeper if PostgreSQL is down, unless keep is set for the next run
// or binary.
func (d *daemon) close(keep bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	var errs []error
	for _, s := range []dcs.Store{d.store, d.target.store} {
		if s != nil {
			errs = append(errs, s.Close())
		}
	}
	if d.keeper != nil {
		errs = append(errs, d.endKeeper(ctx, keep), d.keeper.Close())
	}
	if d.lock != nil {
		errs = append(errs, d.lock.Release())
	}
	return errors.Join(errs...)
}

func (d *daemon) endKeeper(ctx context.Context, keep bool) error {
	if keep {
		return nil
	}
	err := d.keeper.Shutdown(ctx)
	if errors.Is(err, keeper.ErrRefused) || errors.Is(err, keeper.ErrUnavailable) {
		return nil
	}
	return err
}

func (d *daemon) newHub() *pooler.Hub {
	hub, store := pooler.NewHub(d.log), d.store // a migration takes d.store away
	hub.Namespace = func() string { return restclient.NamespaceOf(store) }
	hub.Remember(filepath.Join(d.local.Regent.RunDir, "poolers.json"))
	return hub
}

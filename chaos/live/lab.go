package live

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

// labKey describes a kind of cluster. Only scripts with the same key can share a cluster.
type labKey struct {
	store      sandbox.StoreKind
	fencing    string
	members    int
	servers    int // how many servers the store has; 0 for the embedded store
	disks      disks
	volumes    bool
	program    sandbox.Program
	layout     Layout
	names, tls bool
	// calm is for disturbances. Such a cluster has Patroni's default timings. With sync, it is synchronous from its start.
	calm, sync bool
	// longLease is for early takeovers in failsafe mode. That mode refuses the shortest leases.
	longLease bool
	// quiet is for walks. The watcher only reads, and the writer writes only when a step asks for it.
	quiet bool
}

// lab is a cluster under load, on which scripts are played one after the other until one fails.
type lab struct {
	*testbed.Testbed
	key   labKey
	o     Options
	load  *testbed.Load
	app   *ways.Application // nil without Options.Ways
	links map[string][]*testbed.Link

	sites     testbed.Sites // nil without a layout
	separated bool          // the distance between the sites is there

	lost         []int64 // rows that went missing in earlier scripts, sorted
	localWriters []*localWriter

	stop    context.CancelFunc // ends the load
	clients sync.WaitGroup
	loaded  error // the error that the load ended with
}

// Pace selects the clusters' timings.
type Pace string

// The paces.
const (
	// Fast uses the shortest timings that the store allows, except that etcd gets a ttl of 5 s.
	Fast Pace = ""
	// Slow uses Patroni's defaults.
	Slow Pace = "slow"
	// Modes uses a lease that is longer than the wait for an early takeover. It also selects the scripts of Matrix.
	Modes Pace = "modes"
	// Beside uses the shortest timings that Patroni accepts, for a comparison with Patroni.
	Beside Pace = "beside Patroni"
)

// Timings returns the timings of this pace on a store.
func (p Pace) Timings(k sandbox.StoreKind) (ttl, loopWait, retryTimeout time.Duration) {
	switch p {
	case Slow:
		return 30 * time.Second, 10 * time.Second, 10 * time.Second
	case Beside:
		return besideTTL, besideLoopWait, besideRetryTimeout
	case Modes:
		ttl, _, _ = k.Timings()
		return max(ttl, 10*time.Second), time.Second, 3 * time.Second
	case Fast:
	}
	ttl, loopWait, retryTimeout = k.Timings()
	if k == sandbox.Etcd3Store {
		ttl = 5 * time.Second
	}
	return ttl, loopWait, retryTimeout
}

// newLab creates a cluster in a directory, starts it and puts it under load. Call close also after an error.
func newLab(ctx context.Context, key labKey, o Options, dir string) (l *lab, err error) {
	l = &lab{key: key, o: o, links: map[string][]*testbed.Link{}}
	set := sandbox.Options{Bin: o.Bin, PGBin: o.PGBin, Nodes: key.members, TLS: key.tls, Sync: key.sync, Setup: o.setup}
	set.TTL, set.LoopWait, set.RetryTimeout = o.timingsOf(key)
	if key.store == sandbox.RaftStore && key.members%2 == 0 {
		set.Witnesses = 1
	}
	l.spread(&set)
	if key.program == sandbox.Patroni {
		set.Patroni = o.Patroni
	}
	if o.RestoreDelay > 0 {
		addSlowArchive(&set, filepath.Join(dir, "archive"), o.RestoreDelay)
	}
	if o.Installed {
		ways.PrepareInstalled(&set)
	}
	if len(o.Ways) > 0 {
		if l.app, err = ways.New(o.Ways, &set); err != nil {
			return l, err
		}
	}
	l.Testbed, err = testbed.New(ctx, testbed.Options{
		Dir: dir, Cluster: set, Program: key.program, Store: key.store, Servers: key.servers,
		Disks: key.disks.list(), Volumes: key.volumes, Profile: o.Profile, Names: key.names,
		Application: l.app != nil, Segment: slices.Contains(o.Ways, ways.VirtualIP),
	})
	if err != nil {
		return l, err
	}
	writer, err := l.writer()
	if err = errors.Join(err, l.configure(ctx, set)); err != nil {
		return l, err
	}
	l.load = testbed.NewLoad(l.Cluster, writer)
	l.load.Watcher.ReadOnly = key.quiet
	if !o.OneWriter && !key.quiet {
		l.addLocalWriters()
	}
	if err := l.Cluster.PowerOn(); err != nil {
		return l, err
	}
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	l.stop = stop
	if key.quiet {
		l.clients.Go(func() { l.loaded = l.load.Watcher.Run(running) })
		starting, cancel := context.WithTimeout(ctx, settleWithin)
		defer cancel()
		err = await(starting, func(ctx context.Context) error { return l.load.Writer.Write(ctx, l.Cluster.DSN()) }) // creates the table
	} else {
		l.clients.Go(func() { l.loaded = l.load.Run(running, l.runLocalWriters) })
	}
	if l.app != nil && err == nil {
		starting, cancel := context.WithTimeout(ctx, settleWithin)
		defer cancel()
		err = l.app.Start(starting, l.Testbed)
	}
	if o.Installed && err == nil {
		err = ways.FirstBackup(ctx, l.Cluster, o.Bin)
	}
	if l.Profile == nil || err != nil {
		return l, err
	}
	return l, l.Profile.Start(ctx, production.Table{Name: workload.Table, Key: "seq"})
}

// configure completes the members' files.
func (l *lab) configure(ctx context.Context, set sandbox.Options) (err error) {
	if l.o.Installed {
		return ways.Install(ctx, l.Cluster, set)
	}
	for _, n := range l.Cluster.Nodes() {
		err = errors.Join(err, l.installLauncher(n))
	}
	return err
}

// quietTimeout limits the writes of a walk after one step.
const quietTimeout = 4 * time.Second

// writer says from which host the writer connects.
func (l *lab) writer() (w workload.WriterConfig, err error) {
	host := testbed.Application
	switch {
	case l.key.quiet:
		return workload.WriterConfig{Patience: quietTimeout}, nil
	case l.o.RemoteWriter <= 0:
		return w, nil
	case l.Net != nil && l.Stores != nil:
		host = l.Stores.Members[0].Name()
	case l.app == nil:
		return w, errors.New("the writer needs the host of a server of the store, or of the application")
	}
	return workload.WriterConfig{PerHost: l.o.RemoteWriter, Dial: l.Host(host).DialContext}, nil
}

// addSlowArchive archives the WAL into a directory that is as slow to read as an object store.
func addSlowArchive(set *sandbox.Options, dir string, delay time.Duration) {
	set.Parameters = append(set.Parameters, "archive_mode: 'on'",
		fmt.Sprintf("archive_command: 'mkdir -p %[1]s && cp %%p %[1]s/.$$ && mv %[1]s/.$$ %[1]s/%%f'", dir))
	set.Postgres += fmt.Sprintf("recovery_conf: {restore_command: 'sleep %g; cp %s/%%f %%p'}\n", delay.Seconds(), dir)
}

// launchFile is a file in the node's run directory. Its content tells the launcher to hang or to fail.
const launchFile = "launch"

// launcher is a shell script that replaces the postgres binary and normally executes it. Queries for the version or for
// a setting always go through.
const launcher = `#!/bin/sh
case " $* " in
*" --version "*|*" -V "*|*" -C "*) ;;
*)
	word=; read -r word 2>/dev/null <'%[1]s'
	case "$word" in
	hang) exec sleep 1000000;;
	fail) echo 'FATAL:  the launcher was told that this start fails' >&2; exit 1;;
	esac;;
esac
exec '%[2]s/postgres' "$@"
`

// installLauncher configures the node to start PostgreSQL through the launcher, and sets its fencing.
func (l *lab) installLauncher(n *sandbox.Node) error {
	if l.key.fencing != "keeper" {
		if err := n.AmendConfig("regent:\n  run_dir:", "regent:\n  fencing: "+l.key.fencing+"\n  run_dir:"); err != nil {
			return err
		}
	}
	bin := filepath.Join(filepath.Dir(n.ConfigFile()), "bin")
	if err := os.Mkdir(bin, 0o755); err != nil {
		return fmt.Errorf("make the launcher of %s: %w", n.Name(), err)
	}
	programs, err := os.ReadDir(l.o.PGBin)
	if err != nil {
		return fmt.Errorf("make the launcher of %s: %w", n.Name(), err)
	}
	for _, p := range programs {
		if p.Name() != "postgres" {
			err = errors.Join(err, os.Symlink(filepath.Join(l.o.PGBin, p.Name()), filepath.Join(bin, p.Name())))
		}
	}
	flag := filepath.Join(n.RunDir(), launchFile)
	err = errors.Join(err, os.WriteFile(flag, nil, 0o600),
		os.WriteFile(filepath.Join(bin, "postgres"), fmt.Appendf(nil, launcher, flag, l.o.PGBin), 0o755))
	if err != nil {
		return fmt.Errorf("make the launcher of %s: %w", n.Name(), err)
	}
	return n.AmendConfig("  bin_dir: "+l.o.PGBin+"\n", "  bin_dir: "+bin+"\n")
}

// close stops the load and the cluster. It leaves the directory if keep is set.
func (l *lab) close(keep bool) error {
	if l.stop != nil {
		l.stop()
		l.clients.Wait()
	}
	if l.Testbed == nil {
		return nil
	}
	if keep {
		l.KeepFolder()
		for _, n := range l.Cluster.Nodes() {
			if l.key.disks != 0 { // they vanish with the cluster. A part of a journal is better than none.
				_ = os.CopyFS(filepath.Join(filepath.Dir(n.LogFile()), "journal"), os.DirFS(n.JournalDir()))
			}
		}
	}
	return errors.Join(l.loaded, l.app.Close(), l.Close())
}

// maxBehind is how many bytes a member may lag and still count as streaming. The state alone is not enough: the primary
// shows a partitioned standby as streaming until the connection breaks.
const maxBehind = 256 << 10

// streaming returns the primary and the members that stream from it and keep up.
func (l *lab) streaming(ctx context.Context) (*sandbox.Node, []string, error) {
	primary, err := l.Cluster.Primary(ctx)
	if err != nil {
		return nil, nil, err
	}
	var names []string
	err = primary.Look(ctx, &names, fmt.Sprintf(whoKeepsUp, "pg_current_wal_flush_lsn()"), maxBehind)
	if err == nil {
		names, err = l.Cluster.WithCascades(l.onlyMembers(names), func(n *sandbox.Node) ([]string, error) { return l.receivers(ctx, n) })
	}
	return primary, names, err
}

// whoKeepsUp selects the clients that stream, and are less than $1 bytes behind a position.
const whoKeepsUp = `SELECT coalesce(array_agg(DISTINCT application_name), '{}') FROM pg_stat_replication
	WHERE state = 'streaming' AND pg_wal_lsn_diff(%s, flush_lsn) < $1`

func (l *lab) onlyMembers(names []string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return l.Cluster.Node(name) == nil })
}

// allStream returns an error unless all members stream.
func (l *lab) allStream(ctx context.Context) error {
	primary, names, err := l.streaming(ctx)
	if err == nil && len(names) != len(l.Cluster.Nodes())-1 {
		err = fmt.Errorf("%s is primary, and only %v stream from it and keep up", primary.Name(), names)
	}
	return err
}

// wholeNow returns an error unless the cluster is whole: all members stream, run and are listed in the store, the
// cluster is not paused, and writes are acknowledged.
func (l *lab) wholeNow(ctx context.Context) error {
	if err := l.allStream(ctx); err != nil {
		return err
	}
	for _, n := range l.Cluster.Nodes() {
		s, err := n.Status(ctx)
		if err != nil {
			return err
		}
		if s.State != "running" || s.Pause {
			return fmt.Errorf("the agent of %s says %q (pause: %v)", n.Name(), s.State, s.Pause)
		}
	}
	members, err := l.Cluster.Nodes()[0].Published(ctx)
	if err != nil {
		return err
	}
	if len(members) != len(l.Cluster.Nodes()) { // an outage of the store expires sessions and their keys
		return fmt.Errorf("the store has the members %v", members)
	}
	if last := l.load.Writer.Last(); !l.key.quiet && l.load.Now()-last.Acked > time.Second {
		return fmt.Errorf("the latest write was acknowledged at %s", last.Acked.Round(time.Millisecond))
	}
	return nil
}

// timeline returns the primary's current timeline.
func (l *lab) timeline(ctx context.Context) (uint64, error) {
	primary, err := l.Cluster.Primary(ctx)
	if err != nil {
		return 0, err
	}
	var hex string
	if err := query(ctx, primary, `SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)`, &hex); err != nil {
		return 0, err
	}
	return strconv.ParseUint(hex, 16, 32)
}

// pollEvery is the polling interval for conditions, and trapEvery for traps.
const (
	pollEvery = 50 * time.Millisecond
	trapEvery = time.Millisecond
)

package walk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/pgregent/regent/chaos/arena"
	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/history"
)

// member is a node, together with what the operator last did to it.
type member struct {
	*sandbox.Node

	mu sync.Mutex // guards what follows
	// since is when the agent was started. wanted means that the agent should be running.
	since  time.Time
	wanted bool
	// told means that the agent last went down by SIGTERM and was not killed.
	told bool
}

// start starts the agent and keeps it running. It first waits for a previous agent to exit.
func (m *member) start(ctx context.Context) error {
	if m.runs() {
		return nil
	}
	if err := m.AwaitAgentEnd(ctx); err != nil {
		return err
	}
	m.mu.Lock()
	m.since, m.wanted = time.Now(), true
	m.mu.Unlock()
	return m.PowerOn()
}

// down records that the agent is being stopped (told) or killed. It returns whether the agent was meant to be running.
func (m *member) down(told bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	ran := m.wanted
	m.wanted, m.told = false, told && (ran || m.told)
	return ran
}

// cleanStop reports whether the member is down after SIGTERM.
func (m *member) cleanStop() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.wanted && m.told
}

// runs reports whether the agent should be running.
func (m *member) runs() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.wanted
}

// testbed is a cluster with its store and its observer. Sequences are played on it one after the other until one fails.
type testbed struct {
	dir       string
	arena     *arena.Arena
	cluster   *sandbox.Cluster
	members   []*member
	store     *sandbox.StoreServer // nil: the embedded one
	storeRuns bool                 // the store should be running
	profile   *production.Profile  // nil: an empty database
	seen      *observer
	next      int64 // the next row's number

	stop context.CancelFunc // ends the observer
	work sync.WaitGroup
}

// settleWithin is how long a new cluster may take until all its members stream.
const settleWithin = 90 * time.Second

// newTestbed creates a cluster in dir and waits until all members stream. Call close also after an error.
func newTestbed(ctx context.Context, o Options, members int, dir string) (*testbed, error) {
	f := &testbed{dir: dir, next: 1, storeRuns: true}
	set := sandbox.Options{Bin: o.Bin, PGBin: o.PGBin, Nodes: members, TTL: o.TTL, LoopWait: time.Second, RetryTimeout: time.Second}
	switch o.Store {
	case sandbox.RaftStore:
		set.Witnesses = 1 - members%2 // so that one of two members may stop, as with an external store
	case sandbox.ConsulStore:
		set.RetryTimeout = 3 * time.Second
	case sandbox.Etcd3Store:
	}
	var err error
	if f.arena, err = arena.New(ctx, arena.Options{Dir: dir, Cluster: set, Store: o.Store, Server: o.Server, Profile: o.Profile}); err != nil {
		return f, err
	}
	f.cluster, f.profile = f.arena.Cluster, f.arena.Profile
	if f.arena.Stores != nil {
		f.store = f.arena.Stores.Members[0]
	}
	for _, n := range f.cluster.Nodes() {
		f.members = append(f.members, &member{Node: n, since: time.Now(), wanted: true})
		if o.Careful {
			err = errors.Join(err, disableAutoReinit(n))
		}
	}
	if err = errors.Join(err, f.cluster.PowerOn()); err != nil {
		return f, err
	}
	f.seen = &observer{f: f, role: map[string]history.Role{}, other: map[string]time.Time{}}
	observing, stop := context.WithCancel(context.WithoutCancel(ctx))
	f.stop = stop
	f.work.Go(func() { f.seen.run(observing) })
	if err := f.initialize(ctx); err != nil || f.profile == nil {
		return f, err
	}
	return f, f.profile.Start(ctx, production.Table{Name: "walked", Key: "id"})
}

// disableAutoReinit turns off the settings that let a member reinitialize itself.
func disableAutoReinit(n *sandbox.Node) error {
	const failure, diverged = "remove_data_directory_on_rewind_failure: ", "remove_data_directory_on_diverged_timelines: "
	return errors.Join(n.AmendConfig(failure+"true", failure+"false"), n.AmendConfig(diverged+"true", diverged+"false"))
}

// initialize waits for the new cluster and creates the table.
func (f *testbed) initialize(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, settleWithin)
	defer cancel()
	primary, err := f.cluster.AwaitStreaming(ctx)
	if err != nil {
		return err
	}
	conn, err := connect(ctx, f.member(primary.Name()), pollTimeout)
	if err != nil {
		return err
	}
	defer closeConn(conn)
	_, err = conn.Exec(ctx, `CREATE TABLE walked (id bigint PRIMARY KEY, by text NOT NULL)`)
	return err
}

func (f *testbed) member(name string) *member {
	for _, m := range f.members {
		if m.Name() == name {
			return m
		}
	}
	return nil
}

// up maps the members whose agents run, or are still stopping, to their start time relative to began.
func (f *testbed) up(began time.Time) map[string]time.Duration {
	out := map[string]time.Duration{}
	for _, m := range f.members {
		m.mu.Lock()
		since, wanted := m.since, m.wanted
		m.mu.Unlock()
		if _, lives := m.AgentPID(); lives || wanted {
			out[m.Name()] = since.Sub(began)
		}
	}
	return out
}

// running counts the agents that should be running.
func (f *testbed) running() int {
	count := 0
	for _, m := range f.members {
		if m.runs() {
			count++
		}
	}
	return count
}

// streaming returns the primary if all other running members stream from it.
func (f *testbed) streaming(ctx context.Context) (*member, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	primary, err := f.cluster.Primary(ctx)
	if err != nil {
		return nil, err
	}
	// Rows are written where the observer sees the primary. After a term without rows, the previous primary would wrongly
	// count as having everything.
	if f.seen.primary() != f.member(primary.Name()) {
		return nil, fmt.Errorf("%s is primary, and hasn't been seen as that yet", primary.Name())
	}
	names, err := primary.Streaming(ctx)
	if err != nil {
		return nil, err
	}
	if len(names) < f.running()-1 {
		return nil, fmt.Errorf("%s is primary, and only %v stream from it", primary.Name(), names)
	}
	return f.member(primary.Name()), nil
}

// awaitStreaming polls streaming until it succeeds or ctx ends.
func (f *testbed) awaitStreaming(ctx context.Context) (*member, error) {
	for {
		m, err := f.streaming(ctx)
		if err == nil {
			return m, nil
		}
		if ended := sandbox.Pause(ctx, pollEvery); ended != nil {
			return nil, err
		}
	}
}

// close ends everything and removes the directory.
func (f *testbed) close() error {
	if f.stop != nil {
		f.stop()
		f.work.Wait()
	}
	var errs []error
	if f.arena.Cluster != nil {
		for _, bug := range f.arena.Cluster.Bugs() {
			errs = append(errs, errors.New(bug))
		}
	}
	return errors.Join(append(errs, f.arena.Close(false))...)
}

// keep copies the journals and logs to another directory.
func (f *testbed) keep(dir string) error {
	var errs []error
	for _, m := range f.members {
		to := filepath.Join(dir, m.Name())
		errs = append(errs, os.MkdirAll(to, 0o755), os.CopyFS(filepath.Join(to, "journal"), os.DirFS(m.JournalDir())))
		text, err := os.ReadFile(m.LogFile())
		errs = append(errs, err, os.WriteFile(filepath.Join(to, "agent.log"), text, 0o644))
		if text, err := os.ReadFile(filepath.Join(m.RunDir(), "postgresql.log")); err == nil { // none if it never started
			errs = append(errs, os.WriteFile(filepath.Join(to, "postgresql.log"), text, 0o644))
		}
		text, err = os.ReadFile(m.ConfigFile())
		errs = append(errs, err, os.WriteFile(filepath.Join(to, "patroni.yml"), text, 0o644))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("keep journals and logs: %w", err)
	}
	return nil
}

// backup returns the directory for a copy of the store.
func (f *testbed) backup() string { return filepath.Join(f.dir, "backup") }

// witnesses counts the voters without PostgreSQL.
func (f *testbed) witnesses() int { return len(f.cluster.Witnesses()) }

package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	decide "github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/agent"
	"github.com/pgregent/regent/internal/agent/api"
	"github.com/pgregent/regent/internal/agent/sensors"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/cutover"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/explain/replay"
	"github.com/pgregent/regent/internal/explain/story"
	"github.com/pgregent/regent/pgmgr"
)

// This file is the process's side of a major upgrade or a restore. The agent's run ends, and the member carries out the
// steps without it. Then the process reassembles the agent for the new data. The store stays open throughout, because
// it may be a voter.

// errSuspended is the cause with which the agent's loop is ended for an upgrade or restore.
var errSuspended = errors.New("the cluster's data is being replaced")

// cutoverReturn is what the run before a major upgrade or a restore hands to the run after it.
type cutoverReturn struct {
	cutover.Return
	store   dcs.Store
	started *config.Config // the store was opened with it
}

// activeConfig returns the file's configuration, with the DCS that the cluster uses now and the PostgreSQL binaries for
// the data's version.
func (d *daemon) activeConfig(file *config.Config) (*config.Config, error) {
	c, err := d.moved.InForce(file)
	if err != nil {
		return nil, err
	}
	return cutover.WithPrograms(context.Background(), c)
}

// startBackup runs `regent backup --first` apart from the agent, whose restart must not end it. It records its own result.
func (d *daemon) startBackup() bool {
	d.mu.Lock()
	file := d.file
	d.mu.Unlock()
	if _, err := os.Stat(file.Source); err != nil || file.Regent.Backup.Command == "" {
		return false
	}
	cmd := exec.Command("/bin/sh", "-c", `"$0" backup --first "$1" &`, d.binary, file.Source)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = os.Stderr, os.Stderr, &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Run(); err != nil {
		d.log.Warn("no backup could be started after the upgrade: run `regent backup`", "err", err)
		return false
	}
	return true
}

// serve runs the agent, and the steps of an upgrade or restore that need the agent suspended.
func (d *daemon) serve(ctx context.Context, signals <-chan os.Signal) result {
	host := cutover.Postgres{
		RunDir: d.local.Regent.RunDir, DataDir: d.local.Postgres.DataDir, Keeper: d.keeper, Log: d.log,
		Translate: func(shared []byte) (events.Settings, pgmgr.Config, error) {
			d.mu.Lock()
			defer d.mu.Unlock()
			set, pgc, _, err := agent.Translate(d.local, shared, false)
			pgc.BinDir = d.file.Postgres.BinDir
			return set, pgc, err
		},
	}
	steps := &cutover.DiskJournal{Dir: d.journal.Dir(), Program: d.source.Binary, Log: d.log}
	var err error
	d.cutover, err = cutover.New(cutover.Options{
		Name: d.local.Name, Store: d.store, Host: host, Journal: steps, Log: d.log, Secrets: d.logs.Secrets(), BackUp: d.startBackup,
	})
	if err != nil {
		return result{err: err}
	}
	if dir := d.local.Postgres.BinDir; dir != d.file.Postgres.BinDir {
		d.log.Warn("postgresql.bin_dir doesn't match the data's version; using the directory from pg-upgrade: "+
			"run `regent apply`, or correct a hand-written file",
			"bin_dir", dir)
	}
	if d.cutover.Note().Fresh {
		d.resume = fsm.State{Schema: fsm.StateSchema, Seq: d.resume.Seq, Boot: mono.BootID()}
		if d.cutoverDone != nil {
			d.resume.Lease.ID = d.cutoverDone.Lease
		}
		d.journal.StartEpoch(replay.GapDataReplaced)
	}
	if d.cutover.Note().Suspended {
		over, cancel := context.WithCancel(ctx)
		cancel()
		if err := d.journal.Run(over); err != nil { // Run closes the journal when its context has ended
			d.log.Warn("the journal could not be closed", "err", err)
		}
		return d.runSuspended(ctx, signals)
	}
	a, err := d.run(ctx, signals)
	if !errors.Is(err, errSuspended) && (err != nil || a.Snapshot().Shutdown != events.ByChangeover) {
		return d.resultOf(a, err)
	}
	d.resume = *a.Snapshot()
	return d.runSuspended(ctx, signals)
}

// runSuspended carries out the steps until the next run may begin, or the agent is asked to shut down.
func (d *daemon) runSuspended(ctx context.Context, signals <-chan os.Signal) result {
	if d.asked == nil {
		working, stop := context.WithCancel(ctx)
		var attending sync.WaitGroup
		attending.Go(func() {
			d.handleSignalsWhileSuspended(working, signals)
			stop()
		})
		attending.Go(func() { d.serveSuspendedAPI(working) })
		back, err := d.cutover.Suspended(working)
		stop()
		attending.Wait()
		switch {
		case err == nil:
			next := &cutoverReturn{Return: back, store: d.store, started: d.started}
			d.store = nil // the next run owns it
			return result{ending: dataReplaced, next: handover{cutoverDone: next}}
		case errors.Is(err, dcs.ErrReplaced):
			return result{ending: storeReplaced, err: fmt.Errorf("%w: %w", agent.ErrReplaced, err)}
		case d.asked == nil:
			return result{err: err}
		}
	}
	if err := d.keeper.Attach(ctx); err != nil {
		return result{err: err}
	}
	return result{err: d.pg.Stop(ctx, pgmgr.StopOptions{})}
}

// handleSignalsWhileSuspended sends keepalives to the service manager and handles signals, until one asks for a
// shutdown.
func (d *daemon) handleSignalsWhileSuspended(ctx context.Context, signals <-chan os.Signal) {
	notifier, _ := newNotifier() // run logs this error
	for {
		_ = notifier.Send("READY=1", "WATCHDOG=1", "STATUS="+errSuspended.Error())
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		case sig := <-signals:
			switch sig {
			case syscall.SIGHUP:
				_ = notifier.Reloaded() // the next run reads the file
			case syscall.SIGUSR2:
				agent.Tell(d.lock.Waiting(), "not now: "+errSuspended.Error())
			default:
				d.asked = sig
				return
			}
		}
	}
}

// serveSuspendedAPI serves the REST API until ctx ends. The steps don't depend on it.
func (d *daemon) serveSuspendedAPI(ctx context.Context) {
	server, err := api.New(api.Options{
		Name: d.local.Name, Scope: d.local.Scope, Version: d.version, Compat: d.local.Regent.Compat,
		Agent: suspendedAgent{d}, Store: d.store, Peers: d.peers.Client, Settings: d.local.REST, Log: d.log,
		Journal: d.journal, Book: chronicle.Open(d.journal.Dir()), Progress: d.cutover.Progress, Closed: d.closedToClients,
		Secrets: d.logs.Secrets(),
		Vitals:  sensors.NewVitals(sensors.VitalsOptions{Server: noServer{d.pg}, Snapshot: suspendedAgent{d}.Snapshot, Now: mono.Now}),
	})
	if err == nil {
		err = server.Run(ctx)
	}
	if err != nil {
		d.log.Warn("the REST API is closed until the data is replaced", "err", err)
	}
}

// suspendedAgent is what the REST API sees while the agent is suspended: alive, with no lease and no server for
// clients.
type suspendedAgent struct{ d *daemon }

// Snapshot implements api.Agent.
func (s suspendedAgent) Snapshot() *fsm.State {
	d, now := s.d, s.d.cutover.Standing()
	st := &fsm.State{Self: d.local.Name, Scope: d.local.Scope, Phase: events.PhaseAside, Settings: d.resume.Settings, Now: mono.Now()}
	st.NextTick, st.Memory.Members = st.Now.Add(time.Minute), d.resume.Peers()
	st.Last.Status, st.Last.Reason.Text = now.What, now.Why
	st.Keeper.Up = true // each step that needs the keeper starts it
	if now.View != nil {
		st.Store.Known, st.Store.View, st.Store.At = true, *now.View, now.Seen
	}
	return st
}

// Changed implements api.Agent. Requests that would wait for it are refused earlier.
func (suspendedAgent) Changed() <-chan struct{} { return nil }

// noServer is what the REST API's probes find meanwhile.
type noServer struct{ *pgmgr.Manager }

// Observe implements vitals.Server.
func (noServer) Observe(context.Context) (events.PostgresState, error) {
	return events.PostgresState{}, errSuspended
}

// runningAgent adapts the agent to cutover.Agent.
type runningAgent struct {
	*agent.Agent
	stop context.CancelCauseFunc
}

// Machine implements cutover.Agent.
func (r runningAgent) Machine() decide.Machine {
	s := r.Snapshot()
	p := s.Postgres.State
	m := decide.Machine{
		Serves: s.Phase == fsm.Leading && p.Ready && !p.InRecovery, Copies: s.Phase == fsm.Cloning, Ends: s.Shutdown != "",
		Follows: s.Phase == fsm.Following && p.Ready, System: p.Data.SystemID, Reason: s.Last.Reason.Text, Trouble: s.Revive.Why,
	}
	switch _, rule, _ := strings.Cut(s.Last.Reason.Rule, "/"); {
	case p.Refused:
		m.Trouble = p.Why
	case rule == "pause-after-failure" || rule == "stuck" || rule == "data-broken":
		m.Trouble = m.Reason
	}
	return m
}

// closedToClients tells the REST API whether, and why, an upgrade or restore keeps clients away.
func (d *daemon) closedToClients() (story.Brief, bool) {
	if n := d.cutover.Note(); !n.Suspended && !n.TurnsClientsAway() {
		return story.Brief{}, false
	}
	now := d.cutover.Standing()
	return story.Brief{What: now.What, Why: now.Why, Do: now.Do, Trouble: true}, true
}

// Withdraw implements cutover.Agent.
func (r runningAgent) Withdraw() { r.stop(errSuspended) }

// Resign implements cutover.Agent.
func (r runningAgent) Resign() error {
	return r.Submit(events.ShutdownRequested{By: events.ByChangeover})
}

package pgmgr

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/internal/base/formerprimary"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// RecoverAlone runs crash recovery in single-user mode, without network and archiving, and leaves the directory cleanly
// shut down on its newest timeline. It keeps all WAL, because pg_rewind needs it back to the fork. It leaves standby.signal (S65).
//
// For a standby's directory this ends recovery without a new timeline. The directory can then be rewound, replaced or
// promoted, but it can't follow.
func (m *Manager) RecoverAlone(ctx context.Context) error {
	const op = "recover in single-user mode"
	if err := m.MustBeDown(ctx, op); err != nil {
		return err
	}
	if k, ok := m.Marked(); ok && k.Verb != VerbRecover {
		return Refused(op, fmt.Errorf("the data directory was %s", k.Describe()))
	}
	c, err := m.Control(ctx)
	if err != nil {
		return err
	}
	if c.State == pgdata.StateShutDown {
		return nil
	}
	if err := m.mustBecomeConsistent(ctx, c); err != nil {
		return Refused(op, err)
	}
	out, err := m.singleUser(ctx, "template1", nil, Tool{Stdin: strings.NewReader("")})
	if err != nil {
		return orClassed(ErrRefused, op, blameData(err, out, cannotRecover))
	}
	return nil
}

// mustBecomeConsistent fails if a rewind or a copy has left pages that are newer than the end of the local WAL. Crash recovery
// doesn't check that. The next pg_rewind would find no record of those changes, and keep them.
func (m *Manager) mustBecomeConsistent(ctx context.Context, c pgdata.Control) error {
	if c.BackupStartLSN == 0 && !hasRewindLabel(m.Config().DataPath(BackupLabel)) {
		return nil
	}
	end := m.walEnd(ctx, c, 0)
	switch {
	case end+events.LSN(pgdata.WALLongHeader) >= c.MinRecoveryLSN: // pg_rewind may record the position after a page's header
		return nil
	case end == 0:
		return errors.New("the end of the WAL was not found")
	}
	return unusable{fmt.Errorf("the data is consistent only at %s, and its WAL ends at %s", c.MinRecoveryLSN, end)}
}

// singleUser runs postgres --single on the stopped server, with t's streams and further settings. It archives and removes no
// WAL. A standby's directory is marked, because it stops being one.
func (m *Manager) singleUser(ctx context.Context, database string, settings []string, t Tool) (string, error) {
	const op = "run PostgreSQL in single-user mode"
	cfg := m.Config()
	c, err := m.Control(ctx)
	if err != nil {
		return "", err
	}
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return "", err
	}
	if _, err := m.WriteConfig(ctx, RolePrimary, nil); err != nil {
		return "", err
	}
	if err := m.ClearStalePID(); err != nil {
		return "", Unavailable(op, err)
	}
	if c.WasStandby() || m.IsStandbyDir() {
		if err := m.MarkAs(Marker{Verb: VerbRecover, Timeline: c.Timeline()}); err != nil {
			return "", err
		}
	}
	defer m.signalOnceStarted(ctx)()
	for _, name := range []string{StandbySignal, RecoverySignal} { // single-user mode refuses them
		if err := disk.Remove(cfg.DataPath(name)); err != nil {
			return "", Unavailable(op, err)
		}
	}
	params, _ := cfg.ServerParameters(version)
	line, _ := cfg.CommandLine(params, c, true)
	keep := KeepAllWAL(version / 10000)
	args := append([]string{"--single"}, line[1:]...)
	always := []string{keep, "archive_mode=off", "logging_collector=off", "log_destination=stderr", "restart_after_crash=off"}
	for _, set := range append(always, settings...) {
		args = append(args, "-c", set)
	}
	run, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// The process counts as hung if it has not written postmaster.pid in time, as at a start.
	lock := cfg.DataPath("postmaster.pid")
	before := disk.Modified(lock)
	defer time.AfterFunc(lockWithin, func() {
		if disk.Modified(lock).Equal(before) {
			cancel(fmt.Errorf("postgres had not locked its data directory after %s", lockWithin))
		}
	}).Stop()
	t.Name, t.Args, t.Writes = "postgres", append(args, "--", database), true
	out, err := m.RunTool(run, t)
	m.ForgetControl()
	if err != nil && run.Err() != nil {
		err = Unavailable(op, context.Cause(run))
	}
	return out, err
}

// signalOnceStarted leaves standby.signal as soon as postgres --single has started, or else when finish is called. Without the
// file, pg_ctl would start a second primary if the agent dies (S65). PostgreSQL looks for it only once, before it first
// changes the control file.
func (m *Manager) signalOnceStarted(ctx context.Context) (finish func()) {
	const poll = 10 * time.Millisecond
	control := m.Config().DataPath("global/pg_control")
	before, unread := os.ReadFile(control)
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for unread == nil && routines.Wait(ctx, poll) == nil {
			if now, err := os.ReadFile(control); err == nil && !bytes.Equal(now, before) {
				m.leaveSignal()
				return
			}
		}
	})
	return func() {
		cancel()
		watcher.Wait()
		m.leaveSignal()
	}
}

// leaveSignal makes sure that a start without the agent is that of a standby.
func (m *Manager) leaveSignal() {
	dir := m.Config().DataDir
	if err := errors.Join(formerprimary.Mark(dir), atomicfile.SyncDir(dir)); err != nil {
		m.Log.Warn("cannot leave standby.signal; a start without the agent could make a second primary", "err", err)
	}
}

package pgmgr

import (
	"context"
	"errors"
	"regexp"
	"strings"

	"github.com/pgregent/regent/events"
)

// nothingToDo is what pg_rewind says when it sees no divergence.
const nothingToDo = "no rewind required"

// Rewind runs pg_rewind on a diverged data directory, so that it can follow upstream. It succeeds at once if the
// directory can follow already. The server must be down, and must be started as a standby afterwards. A delayed replica
// that has replayed nothing beyond the fork only loses its WAL after the fork. If only history files are in the way, they are renamed.
//
// A directory is first recovered in single-user mode if it was not shut down cleanly, or if its checkpoint is not on
// its newest timeline. In the latter case pg_rewind before PostgreSQL 16 would see no divergence (S23). A dry run
// always comes before the real one. In synchronous mode the lost rows are saved only if they may have been acknowledged.
//
//   - ErrRefused: something prevents the rewind. With ErrUnusable that is the data itself, so clone instead.
//   - ErrUnavailable: the upstream is unreachable or not ready. A retry is safe.
//   - ErrUnknown: the rewind was interrupted while it changed the data, and the next verdict is clone.
func (m *Manager) Rewind(ctx context.Context, upstream events.Upstream) error {
	return m.rewindDiverged(ctx, upstream, false)
}

// RewindAcknowledged is Rewind for diverged WAL that may have acknowledged commits. It saves their rows in synchronous mode too.
func (m *Manager) RewindAcknowledged(ctx context.Context, upstream events.Upstream) error {
	return m.rewindDiverged(ctx, upstream, true)
}

func (m *Manager) rewindDiverged(ctx context.Context, upstream events.Upstream, acknowledged bool) error {
	const op = "rewind"
	defer m.pauseArchiving()()
	if err := m.MustBeDown(ctx, op); err != nil {
		return err
	}
	upstream, err := m.oneOf(ctx, upstream)
	if err != nil {
		return err
	}
	d, err := m.Judge(ctx, upstream)
	if err != nil {
		return err
	}
	switch d.Verdict {
	case events.VerdictFollow:
		return nil
	case events.VerdictWait:
		return Unavailable(op, errors.New(d.Why))
	case events.VerdictClone:
		return Refused(op, unusable{errors.New(d.Why)})
	}
	m.Log.Info("rewinding", "upstream", string(upstream.Name), "reason", d.Why)
	m.leaveSignal() // an earlier agent may have died without it
	if err := m.SaveBacklogFor(ctx, &upstream); err != nil {
		return err
	}
	if d.Unreplayed {
		return m.rewindOnlyWAL(ctx, d, upstream)
	}
	if err := m.mustHaveFork(ctx, upstream); err != nil {
		return err
	}
	if err := m.recoverForRewind(ctx); err != nil {
		return err
	}
	login, err := m.ToolLogin(ctx, VerbRewind, upstream, m.Config().RewindCredentials())
	if err != nil {
		return err
	}
	defer login.Forget()
	rewind, err := m.rewindTool(ctx, login)
	if err != nil {
		return err
	}
	out, err := m.dryRun(ctx, rewind, upstream)
	seesNoDivergence := err == nil && strings.Contains(out, nothingToDo)
	if seesNoDivergence && d.LocalTimeline != d.UpstreamTimeline && m.unreplayedBeyond(ctx, d.ForkLSN) {
		if err := m.RecoverAlone(ctx); err != nil {
			return err
		}
		out, err = m.dryRun(ctx, rewind, upstream)
	}
	switch {
	case err != nil:
		return err
	case strings.Contains(out, nothingToDo):
		return m.dropStaleHistories(ctx, upstream)
	}
	m.KeepDiverged(ctx, d, func(l loss) events.SavedRows { return m.saveRows(ctx, l, acknowledged) })
	if err := m.recoverForRewind(ctx); err != nil { // the reader of the lost rows may have been killed
		return err
	}
	if err := m.moveQueueOut(ctx, commonCheckpoint(out)); err != nil {
		return err
	}
	return m.rewindForReal(ctx, rewind, upstream)
}

// rewindOnlyWAL is the rewind of data whose pages have not diverged.
func (m *Manager) rewindOnlyWAL(ctx context.Context, d events.Divergence, upstream events.Upstream) error {
	if renamed, err := m.dropUnusedHistories(ctx, upstream); renamed || err != nil {
		return err
	}
	m.KeepDiverged(ctx, d, nil)
	return OrUnavailable("rewind", m.dropUnreplayed(ctx, d.LocalTimeline, d.ForkLSN))
}

var rewindsFrom = regexp.MustCompile(`last common checkpoint at ([0-9A-F]+/[0-9A-F]+)`)

// commonCheckpoint returns from where pg_rewind reads WAL, according to its output, or 0 if that doesn't say.
func commonCheckpoint(out string) events.LSN {
	found := rewindsFrom.FindStringSubmatch(out)
	if found == nil {
		return 0
	}
	at, _ := events.ParseLSN(found[1]) // 0 on failure
	return at
}

// unreplayedBeyond reports whether a stopped standby has received WAL beyond the fork and not replayed it. pg_rewind
// reads only the control file, and does not see that WAL.
func (m *Manager) unreplayedBeyond(ctx context.Context, fork events.LSN) bool {
	c, err := m.Control(ctx)
	if err != nil || !c.WasStandby() || fork == 0 {
		return false
	}
	_, err = m.WALRecordAt(ctx, c, c.Timeline(), fork)
	return err == nil
}

// restoreOption has pg_rewind run restore_command.
const restoreOption = "--restore-target-wal"

// rewindTool is the command without --dry-run.
func (m *Manager) rewindTool(ctx context.Context, login ToolLogin) (Tool, error) {
	cfg := m.Config().OfRole(RoleReplica)
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return Tool{}, err
	}
	args := []string{"--target-pgdata=" + cfg.DataDir, "--source-server=" + login.Conninfo, "--progress"}
	if version >= 130000 {
		args = append(args, "--no-ensure-shutdown")
	}
	// pg_rewind asks postgres for restore_command. Before PostgreSQL 15 it cannot be pointed to another configuration file.
	switch {
	case cfg.allConf().setting("restore_command") == "":
	case version >= 150000:
		args = append(args, restoreOption, "--config-file="+cfg.ConfFile())
	case version >= 130000 && cfg.ConfFile() == cfg.DataPath("postgresql.conf"):
		args = append(args, restoreOption)
	}
	for _, o := range cfg.RewindOptions {
		args = append(args, o.arg())
	}
	// The planner overestimates the query that lists the source's files, and JIT compilation would take most of a second.
	env := append([]string{"PGOPTIONS=-c statement_timeout=0 -c jit=off"}, login.Env...)
	return Tool{Name: "pg_rewind", Args: args, Env: env, Writes: true}, nil
}

// recoverForRewind makes the directory fit for pg_rewind: stopped cleanly, with its
// last checkpoint on its newest timeline.
func (m *Manager) recoverForRewind(ctx context.Context) error {
	c, err := m.Control(ctx)
	if err != nil {
		return err
	}
	if err := mustOwnControl(m.Config(), c); err != nil {
		return Refused("rewind", err)
	}
	if c.Clean() && !c.StoppedInCrashRecovery() && c.CheckpointTL >= c.Timeline() {
		return nil
	}
	return m.RecoverAlone(ctx)
}

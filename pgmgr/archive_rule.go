package pgmgr

import (
	"context"
	"errors"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/archive"
	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/internal/guard"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// GuardArchive applies the current rule to the standby's restore_command, and reports whether recovery waits for a slow call. Repeat
// it several times a second while the rule is on: it ends overdue calls, and a rule expires after 15 s. It may run beside any operation.
func (m *Manager) GuardArchive(current func() events.ArchiveRule) (waits bool, err error) {
	waits, err = m.server.Guard.Apply(m.server.Instance, current, guard.Lasts)
	return waits, fail.Unavailable("guard restore_command", err)
}

// AwaitArchiveGuard comes between GuardArchive and a promotion. It waits for calls that began without the guard.
func (m *Manager) AwaitArchiveGuard(ctx context.Context) error {
	return fail.Unavailable("wait for restore_command", m.server.Guard.Await(ctx, m.server.Config()))
}

// AskArchiveAhead asks for the timeline after tl, under a rule that skips WAL. Unless the archive delivers it, PostgreSQL doesn't
// ask again until limit has passed. The error is nil only if there certainly is no such timeline.
func (m *Manager) AskArchiveAhead(ctx context.Context, tl events.Timeline, limit time.Duration) error {
	cfg, name, until := m.server.Config(), pgdata.HistoryFile(tl+1), time.Now().Add(limit)
	err := m.server.Archive.MustLack(ctx, cfg, cfg.StandbyRestoreCommand(), name)
	if errors.Is(err, archive.ErrPresent) {
		until = time.Time{}
	}
	hung := errors.Is(err, context.DeadlineExceeded)
	return fail.Unavailable("check the WAL archive", errors.Join(err, m.server.Guard.AskedAhead(cfg, name, until, hung)))
}

// ReserveUpTo makes the next promotion from timeline own take a higher number than last. It comes after ReserveTimelines.
func (m *Manager) ReserveUpTo(own, last events.Timeline) error {
	return m.server.ReserveUpTo(own, last)
}

// EndBypass ends any rule for the archive.
func (m *Manager) EndBypass(_ context.Context) error {
	_, err := m.GuardArchive(func() events.ArchiveRule { return events.ArchiveRule{} })
	return err
}

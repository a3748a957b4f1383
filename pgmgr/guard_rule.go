package pgmgr

import (
	"context"
	"errors"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// GuardArchive applies the current rule to the standby's restore_command, and reports whether recovery waits for a slow call. Repeat
// it several times a second while the rule is on: it ends overdue calls, and a rule expires after 15 s. It may run beside any operation.
func (m *Manager) GuardArchive(current func() events.ArchiveRule) (waits bool, err error) {
	waits, err = m.Guard.Apply(m, current, guardLasts)
	return waits, Unavailable("guard restore_command", err)
}

// AwaitArchiveGuard comes between GuardArchive and a promotion. It waits for calls that began without the guard.
func (m *Manager) AwaitArchiveGuard(ctx context.Context) error {
	return Unavailable("wait for restore_command", m.Guard.await(ctx, m.Config()))
}

// AskArchiveAhead asks for the timeline after tl, under a rule that skips WAL. Unless the archive delivers it, PostgreSQL doesn't
// ask again until limit has passed. The error is nil only if there certainly is no such timeline.
func (m *Manager) AskArchiveAhead(ctx context.Context, tl events.Timeline, limit time.Duration) error {
	cfg, name, until := m.Config(), pgdata.HistoryFile(tl+1), time.Now().Add(limit)
	err := m.MustLack(ctx, cfg, cfg.StandbyRestoreCommand(), name)
	if errors.Is(err, ErrPresent) {
		until = time.Time{}
	}
	hung := errors.Is(err, context.DeadlineExceeded)
	return Unavailable("check the WAL archive", errors.Join(err, m.Guard.askedAhead(cfg, name, until, hung)))
}

// EndBypass ends any rule for the archive.
func (m *Manager) EndBypass(_ context.Context) error {
	_, err := m.GuardArchive(func() events.ArchiveRule { return events.ArchiveRule{} })
	return err
}

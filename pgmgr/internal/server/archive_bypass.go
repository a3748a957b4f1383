package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/internal/conffile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/internal/session"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// bypassState keeps a slow answer of the archive from beginning a bypass that was ended meanwhile.
type bypassState struct {
	writing sync.Mutex
	ends    atomic.Int64
}

const restoreCommandSQL = `SELECT pg_catalog.current_setting('restore_command')`

// BypassArchive asks the archive for the timeline after tl, which is the standby's. If there certainly is none, the standby
// runs no restore_command until EndBypass, its next start, or until limit has passed since the question (S68).
// It may run beside any other operation.
func (m *Manager) BypassArchive(ctx context.Context, tl events.Timeline, limit time.Duration) error {
	cfg, ends := m.Config(), m.bypass.ends.Load()
	command := cfg.StandbyRestoreCommand()
	guarded := conffile.Guarded(cfg, command)
	return m.WithLocal(ctx, "bypass the WAL archive", func(conn *pgconn.PgConn) error {
		r, err := session.Row(ctx, conn, restoreCommandSQL)
		if err != nil {
			return err
		}
		if r[0] != command && r[0] != guarded {
			return errors.New("the server has another restore_command than the configured one")
		}
		if err := m.beginBypass(ctx, command, tl, limit, ends); err != nil || r[0] == guarded {
			return err
		}
		if err := m.SignalReload(ctx); err != nil {
			return err
		}
		for pause := reloadPoll; err == nil && r[0] != guarded; pause *= 2 {
			if err := routines.Wait(ctx, pause); err != nil {
				return fmt.Errorf("wait for the reload: %w", err)
			}
			r, err = session.Row(ctx, conn, restoreCommandSQL)
		}
		return err
	})
}

func (m *Manager) beginBypass(ctx context.Context, command string, tl events.Timeline, limit time.Duration, ends int64) error {
	cfg := m.Config()
	asked, err := conffile.Uptime()
	if err != nil {
		return err
	}
	if err := m.Archive.MustLack(ctx, cfg, command, pgdata.HistoryFile(tl+1)); err != nil {
		return err
	}
	m.bypass.writing.Lock()
	defer m.bypass.writing.Unlock()
	if m.bypass.ends.Load() != ends {
		return errors.New("the bypass was ended while the archive was asked")
	}
	if !lastInWAL(cfg, tl) {
		return fmt.Errorf("the last history file in pg_wal is not that of timeline %d", tl)
	}
	return conffile.WriteBypass(cfg, command, asked, limit)
}

// lastInWAL reports whether pg_wal has the history of that timeline, and of no later one. Otherwise a promotion has
// more to ask the archive: for the history that it continues, or for the number after the later one.
func lastInWAL(c spec.Config, tl events.Timeline) bool {
	newer, err := pgdata.NewerHistories(c.DataDir, tl)
	return err == nil && len(newer) == 0 && (tl == 1 || disk.Exists(c.WALPath(pgdata.HistoryFile(tl))))
}

// EndBypass undoes BypassArchive. The reload removes the guard, which is inert by then, and wakes the startup process.
func (m *Manager) EndBypass(ctx context.Context) error {
	if err := m.clearBypass(); err != nil || m.ForeignPostmaster() == 0 {
		return err
	}
	return m.SignalReload(ctx)
}

// ReviewBypass ends a bypass before a promotion, unless checked is still the last timeline in pg_wal.
func (m *Manager) ReviewBypass(checked events.Timeline) error {
	if checked != 0 && lastInWAL(m.Config(), checked) {
		return nil
	}
	return m.clearBypass()
}

func (m *Manager) clearBypass() error {
	m.bypass.writing.Lock()
	defer m.bypass.writing.Unlock()
	m.bypass.ends.Add(1)
	return fail.Unavailable("end the bypass of the WAL archive", conffile.ClearBypass(m.Config()))
}

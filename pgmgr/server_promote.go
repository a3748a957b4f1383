package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

const (
	// promotePoll is the interval between checks of whether recovery has ended. It grows to replayPoll while the signal
	// file exists, because recovery ends only after that is removed.
	promotePoll, replayPoll = 2 * time.Millisecond, 20 * time.Millisecond
	// connectPause is the delay before retrying a server that accepted no connection.
	connectPause = 10 * time.Millisecond
	// refusedPause is the same for a refused login, which the server logs each time.
	refusedPause = 250 * time.Millisecond
	// firstWake is how long recovery may take before the startup process is woken. The interval then doubles, up to
	// lastWake.
	firstWake = 5 * time.Millisecond
	lastWake  = time.Second
)

// Promote makes a standby the primary, and returns its new timeline once it accepts writes. The keeper is armed with
// the grant before PostgreSQL is signaled (S3). If the server is already a primary, only its grant is extended.
//
// A startup process that gets the promotion request while it requests a walreceiver abandons that walreceiver, and
// first sleeps for wal_retrieve_retry_interval (five seconds by default). So Promote keeps waking it until recovery has
// ended.
//
// If names is not nil, it lists the standbys that commits will wait for. It takes effect before the keeper is asked, or
// the server is not promoted.
//
// Promote returns ErrRefused if the keeper refused (expired grant, fencing), if no server runs, or if the server needs
// a restart first. It returns ErrUnknown if the signal was sent and ctx ended before recovery did. The server is then
// armed, and may still become a primary.
func (m *Manager) Promote(ctx context.Context, grant keeper.Grant, names *events.SyncNames) (events.Timeline, error) {
	const op = "promote"
	ks, err := m.Keeper.Status(ctx)
	if err != nil {
		return 0, fromKeeper(op, err)
	}
	if !ks.Alive || ks.PID == 0 {
		return 0, Refused(op, errors.New("no server is running"))
	}
	if err := m.Hidden(); err != nil {
		return 0, Refused(op, err)
	}
	if names != nil {
		if err := m.HoldBefore(ctx, *names); err != nil {
			return 0, err
		}
	}
	// Writers are waiting, so only what safety requires may come before the promotion.
	recovering := m.IsStandbyDir()
	var marked []string
	var before MonitorRow
	if recovering {
		if before, err = m.mayReplay(ctx); err != nil {
			return 0, fmt.Errorf("%s: %w", op, err)
		}
		m.sortTimelines(ctx)
		marked = m.keepThroughPromotion()
	}
	m.Monitor.Promoting.Store(true)
	defer m.Monitor.Promoting.Store(false)
	if err := m.askPromotion(ctx, grant, recovering); err != nil {
		for _, name := range marked {
			if errors.Is(err, keeper.ErrRefused) {
				_ = markDone(m.Config(), name) // else the survey queues it
			}
		}
		return 0, fromKeeper("ask the keeper", err)
	}
	wakeStartup(before.StartupPID)
	tl, err := m.promoted(ctx)
	return tl, unknown("wait for the end of recovery", err)
}

// promoted waits until the signaled server has left recovery. If the server accepts no connection yet, it retries as
// long as the server runs.
func (m *Manager) promoted(ctx context.Context) (tl events.Timeline, err error) {
	for {
		connected := false
		err = m.withKept(ctx, "promote", func(conn *pgconn.PgConn) (err error) {
			connected = true
			tl, err = m.AwaitPromotion(ctx, conn)
			return err
		})
		pause := connectPause
		if !connected && RefusesAgent(err) {
			if tl = m.seenPromoted(ctx); tl != 0 {
				return tl, nil
			}
			pause = refusedPause
		}
		if err == nil || connected || routines.Wait(ctx, pause) != nil {
			return tl, err
		}
		if ks, alive := m.Keeper.Status(ctx); alive != nil || !ks.Alive {
			return 0, err
		}
	}
}

// HoldBefore sets the standbys that commits will wait for, while the server is still a standby. Strict mode can't be promoted
// without that, so a slow server then gets more tries, each with a longer timeout.
func (m *Manager) HoldBefore(ctx context.Context, names events.SyncNames) error {
	const tries = 4
	for try := 1; ; try++ {
		err := m.withAnySession(ctx, "promote", func(conn *pgconn.PgConn) error {
			recovering, err := isRecovering(ctx, conn)
			if err != nil || !recovering {
				return err
			}
			return m.holdNames(ctx, conn, names)
		})
		if !names.Hold || try == tries || ctx.Err() != nil || !hangs(err) {
			return err
		}
	}
}

// sortTimelines removes the segments of half-received timelines. It reads the control file only if there may be one,
// because that costs a process.
func (m *Manager) sortTimelines(ctx context.Context) {
	known := m.KnownControl()
	newer, err := pgdata.NewerHistories(m.Config().DataDir, known.Timeline())
	if err != nil {
		return // reported when PostgreSQL is started
	}
	for tl, ancestors := range newer {
		if len(ancestors) > 0 && timelineBegun(m.Config(), tl, ancestors[len(ancestors)-1].LSN, known) {
			continue
		}
		if control, err := m.Control(ctx); err == nil {
			m.dropHalfReceived(ctx, control)
		}
		return
	}
}

// askPromotion has the keeper arm the server and signal the promotion. If recovery is over or already ending, it only
// extends the grant. That case arises because PostgreSQL removes the signal file shortly before it reports that it has
// left recovery.
func (m *Manager) askPromotion(ctx context.Context, grant keeper.Grant, recovering bool) error {
	if recovering && m.IsStandbyDir() {
		err := m.Keeper.Promote(ctx, grant)
		if !errors.Is(err, keeper.ErrRefused) || m.IsStandbyDir() {
			return err
		}
	}
	return m.Keeper.Extend(ctx, grant)
}

// startupSQL yields the startup process's pid.
const startupSQL = `SELECT max(pid) FROM ` + auxiliariesSQL + ` WHERE backend_type = 'startup'`

// StartupProcess returns the pid of the process that replays WAL, or 0 if there is none or it is not visible.
func StartupProcess(ctx context.Context, conn *pgconn.PgConn) (pid int, err error) {
	r, err := QueryRow(ctx, conn, startupSQL)
	if err != nil {
		return 0, fmt.Errorf("find the startup process: %w", err)
	}
	return Atoi(r[0]), nil
}

// wakeStartup interrupts any wait of the startup process. SIGHUP sets the latch on which it sleeps. The promotion itself wakes
// it only once, and that may be too early.
func wakeStartup(startup int) {
	if startup > 0 {
		_ = syscall.Kill(startup, syscall.SIGHUP) // if it is gone, recovery has ended
	}
}

// promotedSQL yields the timeline in hexadecimal, or null during recovery.
const promotedSQL = `SELECT CASE WHEN NOT pg_catalog.pg_is_in_recovery()
  THEN pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_insert_lsn()), 1, 8) END`

// AwaitPromotion returns the timeline as soon as the server has left recovery. Queries that block the replay of the
// remaining WAL are terminated, and a pause is ended.
func (m *Manager) AwaitPromotion(ctx context.Context, conn *pgconn.PgConn) (events.Timeline, error) {
	startup, waitLimit, woken, unblocked := 0, firstWake, time.Now(), time.Now()
	for {
		r, err := QueryRow(ctx, conn, promotedSQL)
		if err != nil {
			return 0, fmt.Errorf("query the role: %w", err)
		}
		if tl := pgdata.ParseTimelineHex(r[0]); tl != 0 {
			return tl, nil
		}
		if time.Since(woken) >= waitLimit {
			if startup == 0 {
				if startup, err = StartupProcess(ctx, conn); err != nil {
					return 0, err
				}
			}
			wakeStartup(startup)
			waitLimit, woken = min(2*waitLimit, lastWake), time.Now()
		}
		if time.Since(unblocked) >= unblockEvery {
			m.clearReplay(ctx, conn, startup)
			m.endPause(ctx, conn)
			unblocked = time.Now()
		}
		pause := promotePoll
		if m.IsStandbyDir() {
			pause = min(waitLimit, replayPoll)
		}
		if err := routines.Wait(ctx, pause); err != nil {
			return 0, err
		}
	}
}

// endPause undoes pg_wal_replay_pause() on PostgreSQL 12. From 13 on a promotion does that by itself.
func (m *Manager) endPause(ctx context.Context, conn *pgconn.PgConn) {
	_, err := QueryColumn(ctx, conn, `SELECT pg_catalog.pg_wal_replay_resume()
		WHERE pg_catalog.current_setting('server_version_num')::pg_catalog.int4 < 130000 AND pg_catalog.pg_is_in_recovery()`)
	if err != nil {
		m.Log.Debug("replay could not be resumed", "err", err) // recovery may have ended meanwhile
	}
}

// mayReplay returns ErrRefused if replay is paused until a restart, because a promotion would then shut the server
// down. It asks on the monitoring session, and returns the answer. Getting none is not an error.
func (m *Manager) mayReplay(ctx context.Context) (MonitorRow, error) {
	r, err := m.Monitor.Ask(ctx, m.Config())
	if err != nil {
		return MonitorRow{}, nil
	}
	if low := m.Outgrown(ctx, r.Limits); len(low) > 0 {
		return r, Refused("replay the rest of the WAL", errors.New("PostgreSQL has to be restarted first: "+low.Words()))
	}
	return r, nil
}

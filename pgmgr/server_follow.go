package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

const (
	// reloadPoll is the interval between checks of whether a reload has taken effect.
	reloadPoll = 3 * time.Millisecond
	// reloadTimeout limits that wait. A reload normally takes milliseconds.
	reloadTimeout = 5 * time.Second
)

// ErrNeedsRestart marks the refusal of a change of the upstream that only RestartStandby can make.
var ErrNeedsRestart = errors.New("this needs a restart of the server")

// upstreamSQL yields the role, the version, the upstream, whether the server was started at the time $1, and whether it is pinned.
const upstreamSQL = `SELECT pg_catalog.pg_is_in_recovery(), pg_catalog.current_setting('server_version_num'),
  pg_catalog.current_setting('primary_conninfo'), pg_catalog.current_setting('primary_slot_name'),
  pg_catalog.pg_postmaster_start_time() = NULLIF($1::pg_catalog.text, '')::pg_catalog.timestamptz, ` + pinnedSQL

// Repoint makes a standby stream from upstream by a reload, or stop streaming if upstream is nil. It returns when the
// change has taken effect: the walreceiver of the former upstream is gone. For nil no walreceiver is left, so no more
// WAL arrives (S16) and a promotion does not wait for a retry. With certain, none can start later either (S31; see
// awaitNoStream). Repoint does not wait for the new stream. If the server is down, it only writes the files.
//
// Repoint never restarts the server. It returns ErrRefused for a primary, and if a reload is not enough:
//
//   - PostgreSQL 12 reads primary_conninfo only at its start;
//   - a server that was started with other configuration files does not read those that the agent writes;
//   - a server that is pinned to a timeline can leave its upstream, but might not be able to follow the new one.
//
// The error is then also ErrNeedsRestart, unless upstream is nil and certain is false. A leader race that needs no
// vote is not worth a restart.
func (m *Manager) Repoint(ctx context.Context, upstream *events.Upstream, certain bool) error {
	const op = "follow"
	if k, _ := m.Marked(); k.mayLead() && upstream != nil {
		return Refused(op, fmt.Errorf("the data directory was %s", k.Describe()))
	}
	ks, err := m.serverStatus(ctx)
	if err != nil {
		return fromKeeper(op, err)
	}
	if !ks.Alive {
		_, err := m.WriteConfig(ctx, RoleReplica, upstream)
		return err
	}
	ctx, cancel := m.followTimeout.Begin(ctx, reloadTimeout)
	defer cancel()
	return m.withAnySession(ctx, op, func(conn *pgconn.PgConn) error {
		r, err := QueryRow(ctx, conn, upstreamSQL, m.othersSince())
		if err != nil {
			return fmt.Errorf("query the role: %w", err)
		}
		version := Atoi(r[1])
		if r[0] != "t" {
			return Refused("change the upstream", errors.New("the server is a primary"))
		}
		want := m.configFor(upstream).OfRole(RoleReplica).Recovery(version, RoleReplica, upstream)
		same := r[2] == want["primary_conninfo"] && r[3] == want["primary_slot_name"]
		ignoresReload := version < 130000 || r[4] == "t" || r[5] == "t" && upstream != nil
		if ignoresReload && !same {
			if upstream == nil && !certain {
				return Refused("leave the upstream", errors.New("a reload does not detach this server"))
			}
			return Refused("change the upstream", ErrNeedsRestart)
		}
		held, err := m.heldWhileRunning(m.Config(), RoleReplica, upstream == nil)
		if err != nil {
			return err
		}
		changed, err := m.WriteWithNames(ctx, RoleReplica, upstream, held)
		if err != nil {
			return err
		}
		want = m.configFor(upstream).OfRole(RoleReplica).Recovery(version, RoleReplica, upstream) // the password file may have moved
		if changed || !same {
			if err := m.SignalReload(ctx); err != nil {
				return err
			}
		}
		if certain {
			return m.awaitNoStream(ctx, conn)
		}
		return awaitUpstream(ctx, conn, want["primary_conninfo"])
	})
}

// RestartStandby stops a standby, and starts it with that upstream, or with none.
//
// A parameter change that awaits a restart may be what keeps the primary from starting. It would now take all standbys down too.
// So if the start fails, the server is started with the values that it ran with.
func (m *Manager) RestartStandby(ctx context.Context, upstream *events.Upstream) error {
	if upstream == nil {
		// A failover waits for this start. Only a write for a running server leaves out the invalid lines, on which it would fail.
		if _, err := m.WriteConfig(ctx, RoleReplica, nil); err != nil {
			return err
		}
	}
	pending := m.pendingChanges(ctx)
	if err := m.Stop(ctx, StopOptions{ImmediateAfter: reloadTimeout, KillAfter: reloadTimeout, Urgent: true}); err != nil {
		return err
	}
	o := StartOptions{Standby: true, Upstream: upstream, Timeline: m.KnownControl().Timeline()}
	err := m.Start(ctx, o)
	if !errors.Is(err, ErrUnavailable) || len(pending) == 0 {
		return err
	}
	m.Log.Warn("PostgreSQL does not start with its changed parameters; starting it with the former values", "err", err)
	return m.start(ctx, o, pending)
}

// pendingChanges returns the parameters that the next start would change, except those of recovery. It is empty if the server
// can't be asked. PostgreSQL reports such a line as an error, even if no reload has shown it the line yet.
func (m *Manager) pendingChanges(ctx context.Context) ParameterChanges {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	pending := ParameterChanges{}
	err := m.withAnySession(ctx, "list the pending changes", func(conn *pgconn.PgConn) error {
		res := conn.ExecParams(ctx, `SELECT s.name, pg_catalog.current_setting(s.name), f.setting
			FROM pg_catalog.pg_file_settings f JOIN pg_catalog.pg_settings s ON pg_catalog.lower(s.name) = pg_catalog.lower(f.name)
			WHERE f.error IS NOT NULL AND s.context = 'postmaster'`, nil, nil, nil, nil).Read()
		for _, r := range res.Rows {
			if name := string(r[0]); !slices.Contains(pgconf.RecoveryGUCs(), name) {
				pending[name] = parameterChange{Old: string(r[1]), New: string(r[2])}
			}
		}
		return res.Err
	})
	if err != nil {
		m.Log.Debug("cannot list the changes that await a restart", "err", err)
	}
	return pending
}

// receiverSQL yields the configured upstream, and the walreceiver's upstream and pid.
const receiverSQL = `SELECT pg_catalog.current_setting('primary_conninfo'),
  COALESCE((SELECT COALESCE(conninfo, 'starting') FROM pg_catalog.pg_stat_get_wal_receiver() WHERE pid IS NOT NULL), ''),
  (SELECT pid FROM pg_catalog.pg_stat_get_wal_receiver())`

// awaitUpstream returns when the setting is in effect and no walreceiver of another upstream is left.
func awaitUpstream(ctx context.Context, conn *pgconn.PgConn, want string) error {
	target := hostPort(want)
	for {
		r, err := QueryRow(ctx, conn, receiverSQL)
		if err != nil {
			return fmt.Errorf("query the walreceiver: %w", err)
		}
		streams := r[1]
		if r[0] == want && (streams == "" || target != "" && hostPort(streams) == target) {
			return nil
		}
		if receiver := Atoi(r[2]); want == "" && r[0] == "" && receiver > 0 {
			_ = unix.Kill(receiver, unix.SIGTERM) // a startup process blocked by a query would not stop it; fine if it is gone
		}
		if err := routines.Wait(ctx, reloadPoll); err != nil {
			return unknown("wait for the reload",
				fmt.Errorf("the active primary_conninfo points to %q, and the walreceiver is connected to %q: %w",
					hostPort(r[0]), hostPort(streams), err))
		}
	}
}

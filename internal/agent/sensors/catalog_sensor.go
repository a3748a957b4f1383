package sensors

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/activity"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

const (
	// idleEvery is the time between probes, and openEvery that while an import is open.
	idleEvery, openEvery = 4 * routines.Period, 2 * routines.Period
	// manySessions is where a probe gets so costly that it is made half as often.
	manySessions = 1000
	// validFor is how long a result is reported if no later probe succeeds.
	validFor = 30 * time.Second
)

// defaultsSQL changes its result when a new session would get other values for the parameters that PgBouncer caches.
const defaultsSQL = `SELECT left(encode(sha256(textsend(string_agg(setting, ' ' ORDER BY setting COLLATE "C"))), 'hex'), 16)
FROM unnest('{timezone,datestyle,intervalstyle,client_encoding,standard_conforming_strings}'::text[]) AS name, LATERAL (
  SELECT name || '=' || current_setting(name)
  UNION ALL SELECT concat_ws('/', datname, setrole, s) FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase,
    unnest(setconfig) AS s WHERE starts_with(lower(s), name || '=')) AS each (setting);`

// Member is what a Sensor reads of its agent.
type Member interface {
	Snapshot() *fsm.State
	Changed() <-chan struct{}
}

// Catalog probes the member's server while that is the primary, or a standby with clients. It reads the troubles of the sessions, and
// on the primary the state of an open import and the defaults that PgBouncer caches. No decision depends on it.
type Catalog struct {
	// Postgres returns the member's current settings.
	Postgres func() config.Postgres
	// Defaults is told a digest of the defaults of sessions after each probe, and "" when the member is no primary any more.
	Defaults func(string)
	// Queue is told the queue behind a lock after each probe, and nil if none is known.
	Queue func(*health.Queue)
	Log   *slog.Logger

	latest atomic.Pointer[catalogResult]
	// These belong to Run.
	watch    importWatch
	activity activity.Watch
}

type catalogResult struct {
	at   time.Time
	open *health.Import
	// sampled is when the sessions were last read, or else when probing began.
	sampled  time.Time
	sessions health.Sessions
}

// Latest returns the open import or nil, and the troubles of the sessions. It never blocks.
func (s *Catalog) Latest() (*health.Import, health.Sessions) {
	r := s.latest.Load()
	if r == nil {
		return nil, health.Sessions{}
	}
	open, sessions := r.open, r.sessions
	if time.Since(r.at) >= validFor {
		open = nil
	}
	if time.Since(r.sampled) >= validFor {
		sessions = health.Sessions{Unread: true}
	}
	return open, sessions
}

// Run probes until ctx ends: regularly, and at once after a start, a promotion or a reload of the server.
func (s *Catalog) Run(ctx context.Context, m Member) {
	var due <-chan time.Time // nil while nothing is probed
	var pid, configured, failures int
	var swept time.Time
	var led bool
	for {
		stepped, state := m.Changed(), m.Snapshot()
		if state.Postgres.State.Ready && time.Since(swept) >= idleEvery {
			swept = time.Now()
			s.sweepPassword(ctx)
		}
		pg, leads := state.Postgres.State, state.Phase == fsm.Leading
		if !leads || !pg.Ready {
			s.Defaults("")
			s.watch = importWatch{}
		}
		switch {
		case !pg.Ready && !pg.OutOfConnections(), !leads && pg.Ready && pg.ClientBackends == 0:
			s.Queue(nil)
			s.latest.Store(nil)
			s.activity, due = activity.Watch{}, nil
		case due == nil || pid != pg.PID || configured != state.Configuration.Done || led != leads:
			pid, configured, led = pg.PID, state.Configuration.Done, leads
			s.latest.CompareAndSwap(nil, &catalogResult{sampled: time.Now()})
			if err := s.probe(ctx, leads); err == nil {
				failures = 0
			} else if failures++; failures == stallAfter {
				s.Queue(nil)
				s.Log.Warn("cannot read the catalog; lock queues and a stalled import would not be reported, nor a new time zone to PgBouncer",
					"err", err)
			}
			every := idleEvery
			if open, _ := s.Latest(); open != nil {
				every = openEvery
			} else if pg.ClientBackends > manySessions {
				every = 2 * idleEvery
			}
			due = time.After(routines.UntilTick(every))
		}
		select {
		case <-ctx.Done():
			return
		case <-stepped:
		case <-due:
			due = nil
		}
	}
}

// sweepPassword removes the source's password of an import that has ended while this member was down. A new file may be ahead
// of what a standby has replayed.
func (s *Catalog) sweepPassword(ctx context.Context) {
	path := filepath.Join(s.Postgres().DataDir, health.ImportPassword)
	if file, err := os.Stat(path); err != nil || time.Since(file.ModTime()) < idleEvery {
		return
	}
	cfg, err := s.local()
	if err != nil {
		return
	}
	if results, err := ask(ctx, pgclient.ConnectPastLimit, cfg, importSQL); err == nil && len(results[0].Rows) == 0 {
		_ = os.Remove(path) // it is tried again
	}
}

func (s *Catalog) probe(ctx context.Context, leads bool) error {
	cfg, err := s.local()
	if err != nil {
		return err
	}
	conn, err := login(ctx, pgclient.ConnectPastLimit, cfg)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }() // the socket is closed either way
	found := *s.latest.Load()
	found.open = nil
	if leads {
		results, err := conn.Exec(ctx, defaultsSQL+importSQL).ReadAll()
		if err != nil {
			return err
		}
		s.Defaults(string(results[0].Rows[0][0]))
		found.open = s.watch.see(ctx, results[1].Rows, s.Postgres().DataDir)
	}
	sample, err := activity.Read(ctx, conn, false)
	if err == nil {
		found.sampled, found.sessions = sample.At, s.activity.Troubles(sample)
		s.Queue(found.sessions.Queue)
	}
	found.at = time.Now()
	s.latest.Store(&found)
	return err
}

// local returns the login to the member's server. That has no time limit. A backend that waits for a lock doesn't notice when
// its client gives up, so further attempts would use up max_connections.
func (s *Catalog) local() (*pgconn.Config, error) {
	pg := s.Postgres()
	pidFile, err := os.ReadFile(filepath.Join(pg.DataDir, "postmaster.pid"))
	lines := strings.Split(string(pidFile), "\n")
	if len(lines) < 5 {
		return nil, cmp.Or(err, errors.New("postmaster.pid is incomplete"))
	}
	who := pg.Superuser
	params := pgclient.Params{
		"host": pg.LocalHost, "port": lines[3], "dbname": cmp.Or(pg.Database, "postgres"), "user": who.Username,
		"password": who.Password.Reveal(), "sslmode": cmp.Or(who.SSLMode, "prefer"), "sslrootcert": who.SSLRootCert,
		"sslcert": who.SSLCert, "sslkey": who.SSLKey, "sslpassword": who.SSLPassword.Reveal(), "sslcrl": who.SSLCRL,
		"sslcrldir": who.SSLCRLDir, "krbsrvname": pg.KrbSrvName,
	}
	if pg.UseUnixSocket {
		params["host"] = pgconf.RelativeTo(pg.DataDir, lines[4])
	}
	host, _ := os.Hostname()
	return params.Config(pg.ConnectAddress.Host, host, "localhost")
}

type connector func(context.Context, *pgconn.Config) (*pgconn.PgConn, error)

// login uses an application_name that lists of client sessions leave out.
func login(ctx context.Context, connect connector, cfg *pgconn.Config) (*pgconn.PgConn, error) {
	cfg.RuntimeParams = activity.Settings()
	cfg.RuntimeParams["application_name"] = "Patroni restapi"
	return connect(ctx, cfg)
}

// ask runs statements in a session of their own.
func ask(ctx context.Context, connect connector, cfg *pgconn.Config, sql string) ([]*pgconn.Result, error) {
	conn, err := login(ctx, connect, cfg)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(ctx) }() // the socket is closed either way
	return conn.Exec(ctx, sql).ReadAll()
}

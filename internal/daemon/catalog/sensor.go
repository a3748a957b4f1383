// Package catalog reads from the primary's catalog what the state machine has no need of: the state of an open import, and
// the defaults of sessions that PgBouncer caches. It has sessions of its own, and no decision of the agent depends on it.
package catalog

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
	"github.com/pgregent/regent/pgmgr/pgconf"
)

const (
	// idleEvery is the time between probes, and openEvery that while an import is open.
	idleEvery, openEvery = 4 * routines.Period, 2 * routines.Period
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

// Sensor probes the member's server while that is the primary.
type Sensor struct {
	// Postgres returns the member's current settings.
	Postgres func() config.Postgres
	// Defaults is told a digest of the defaults of sessions after each probe, and "" when the member is no primary any more.
	Defaults func(string)
	Log      *slog.Logger

	latest atomic.Pointer[result]
	watch  importWatch // belongs to Run
}

type result struct {
	at   time.Time
	open *health.Import
}

// Import returns the open import, or nil if none is known. It never blocks.
func (s *Sensor) Import() *health.Import {
	if r := s.latest.Load(); r != nil && time.Since(r.at) < validFor {
		return r.open
	}
	return nil
}

// Run probes until ctx ends: regularly, and at once after a start, a promotion or a reload of the server.
func (s *Sensor) Run(ctx context.Context, m Member) {
	var due <-chan time.Time // nil unless the member is the primary
	var pid, configured, failures int
	var swept time.Time
	for {
		stepped, state := m.Changed(), m.Snapshot()
		if state.Postgres.State.Ready && time.Since(swept) >= idleEvery {
			swept = time.Now()
			s.sweepPassword(ctx)
		}
		switch pg := state.Postgres.State; {
		case state.Phase != fsm.Leading || !pg.Ready:
			s.Defaults("")
			s.latest.Store(nil)
			s.watch, due = importWatch{}, nil
		case due == nil || pid != pg.PID || configured != state.Configuration.Done:
			pid, configured = pg.PID, state.Configuration.Done
			if err := s.probe(ctx); err == nil {
				failures = 0
			} else if failures++; failures == stallAfter {
				s.Log.Warn("cannot read the catalog; a stalled import would not be reported, nor a new time zone to PgBouncer", "err", err)
			}
			every := idleEvery
			if s.Import() != nil {
				every = openEvery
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
func (s *Sensor) sweepPassword(ctx context.Context) {
	path := filepath.Join(s.Postgres().DataDir, health.ImportPassword)
	if file, err := os.Stat(path); err != nil || time.Since(file.ModTime()) < idleEvery {
		return
	}
	if results, err := s.askLocally(ctx, importSQL); err == nil && len(results[0].Rows) == 0 {
		_ = os.Remove(path) // it is tried again
	}
}

func (s *Sensor) probe(ctx context.Context) error {
	results, err := s.askLocally(ctx, defaultsSQL+importSQL)
	if err == nil {
		s.Defaults(string(results[0].Rows[0][0]))
		s.latest.Store(&result{open: s.watch.see(ctx, results[1].Rows, s.Postgres().DataDir), at: time.Now()})
	}
	return err
}

// askLocally has no time limit for the login. A backend that waits for a lock doesn't notice when its client gives up, so
// further attempts would use up max_connections.
func (s *Sensor) askLocally(ctx context.Context, sql string) ([]*pgconn.Result, error) {
	pg := s.Postgres()
	pidFile, err := os.ReadFile(filepath.Join(pg.DataDir, "postmaster.pid"))
	lines := strings.Split(string(pidFile), "\n")
	if len(lines) < 5 {
		return nil, cmp.Or(err, errors.New("postmaster.pid is incomplete"))
	}
	who := pg.Superuser
	login := pgclient.Params{
		"host": pg.LocalHost, "port": lines[3], "dbname": cmp.Or(pg.Database, "postgres"), "user": who.Username,
		"password": who.Password.Reveal(), "sslmode": cmp.Or(who.SSLMode, "prefer"), "sslrootcert": who.SSLRootCert,
		"sslcert": who.SSLCert, "sslkey": who.SSLKey, "sslpassword": who.SSLPassword.Reveal(), "sslcrl": who.SSLCRL,
		"sslcrldir": who.SSLCRLDir, "krbsrvname": pg.KrbSrvName,
	}
	if pg.UseUnixSocket {
		login["host"] = pgconf.RelativeTo(pg.DataDir, lines[4])
	}
	host, _ := os.Hostname()
	cfg, err := login.Config(pg.ConnectAddress.Host, host, "localhost")
	if err != nil {
		return nil, err
	}
	return ask(ctx, cfg, sql)
}

// ask runs statements in a session of their own. Lists of client sessions leave out its application_name.
func ask(ctx context.Context, cfg *pgconn.Config, sql string) ([]*pgconn.Result, error) {
	cfg.RuntimeParams = map[string]string{
		"application_name": "Patroni restapi", "search_path": "pg_catalog", "role": "none", "statement_timeout": "5s", "jit": "off",
	}
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(ctx) }() // the socket is closed either way
	return conn.Exec(ctx, sql).ReadAll()
}

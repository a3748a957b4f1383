// Package catalog reads from the primary's catalog what the state machine has no need of: the state of an open import. It has
// sessions of its own, and no decision of the agent depends on it.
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

// Sensor probes the member's server while that is the primary.
type Sensor struct {
	// Postgres returns the member's current settings.
	Postgres func() config.Postgres
	Log      *slog.Logger

	latest atomic.Pointer[result]
	watch  importWatch // belongs to Run
}

type result struct {
	at   time.Time
	open *health.Import
}

func (s *Sensor) recent() result {
	if r := s.latest.Load(); r != nil && time.Since(r.at) < validFor {
		return *r
	}
	return result{}
}

// Import returns the open import, or nil if none is known. It never blocks.
func (s *Sensor) Import() *health.Import { return s.recent().open }

// Run probes until ctx ends.
func (s *Sensor) Run(ctx context.Context, snapshot func() *fsm.State) {
	for failures, every := 0, idleEvery; routines.Tick(ctx, every); {
		if state := snapshot(); state.Phase != fsm.Leading || !state.Postgres.State.Ready {
			s.latest.Store(nil)
			s.watch = importWatch{}
		} else if err := s.probe(ctx); err == nil {
			failures = 0
		} else if failures++; failures == stallAfter {
			s.Log.Warn("cannot read the catalog; a stalled import would not be reported", "err", err)
		}
		if every = idleEvery; s.Import() != nil {
			every = openEvery
		}
	}
}

// probe has no time limit for the local login. A backend that waits for a lock doesn't notice when its client gives up, so
// further attempts would use up max_connections.
func (s *Sensor) probe(ctx context.Context) error {
	pg := s.Postgres()
	pidFile, err := os.ReadFile(filepath.Join(pg.DataDir, "postmaster.pid"))
	lines := strings.Split(string(pidFile), "\n")
	if len(lines) < 5 {
		return cmp.Or(err, errors.New("postmaster.pid is incomplete"))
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
		return err
	}
	results, err := ask(ctx, cfg, importSQL)
	if err == nil {
		s.latest.Store(&result{open: s.watch.see(ctx, results[0].Rows, pg.DataDir), at: time.Now()})
	}
	return err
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

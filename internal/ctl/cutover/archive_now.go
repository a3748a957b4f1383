package cutover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/ctl/session"
)

const (
	// primaryWithin is how long the primary may take to answer. A restore must also work without one.
	primaryWithin = 5 * time.Second
	// archiveWithin is how long it may take to archive its latest WAL.
	archiveWithin = 30 * time.Second
)

// switchSQL commits, because a recovery stops only at a commit after its target time. It returns no row if nothing is archived.
const switchSQL = `BEGIN; SELECT txid_current() WHERE NOT pg_is_in_recovery(); COMMIT;
SELECT pg_walfile_name(pg_switch_wal()) WHERE NOT pg_is_in_recovery() AND current_setting('archive_mode') <> 'off'`

// archiveNow makes every moment up to now a possible target. With wait, it returns when the archive has that WAL.
func archiveNow(ctx context.Context, a *session.App, cluster string, wait bool) error {
	early, cancel := context.WithTimeout(ctx, primaryWithin)
	defer cancel()
	conn, err := dialPrimary(early, a, cluster)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	results, err := conn.Exec(early, switchSQL).ReadAll()
	if err != nil || !wait || len(results[len(results)-1].Rows) == 0 {
		return err
	}
	segment := results[len(results)-1].Rows[0][0]
	ctx, cancel = context.WithTimeoutCause(ctx, archiveWithin, fmt.Errorf("the segment %s still waits for the archive", segment))
	defer cancel()
	for {
		r := conn.ExecParams(ctx, "SELECT FROM pg_ls_archive_statusdir() WHERE name = $1 || '.ready'", [][]byte{segment}, nil, nil, nil).Read()
		if r.Err != nil || r.CommandTag.RowsAffected() == 0 {
			return cmp.Or(context.Cause(ctx), r.Err)
		}
		_ = session.Wait(ctx, 50*time.Millisecond) // the next query fails too
	}
}

func dialPrimary(ctx context.Context, a *session.App, cluster string) (conn *pgconn.PgConn, err error) {
	err = a.With(ctx, cluster, func(s *session.Session) error {
		c, err := s.View(ctx)
		if err != nil {
			return err
		}
		leader, ok := c.Find(c.Leader.Name)
		if !ok {
			return errors.New("the cluster has no leader")
		}
		login := pgclient.Params(s.SuperuserLogin(leader, cmp.Or(s.Config.Postgres.Database, "postgres")))
		maps.DeleteFunc(login, func(_, value string) bool { return value == "" })
		cfg, err := login.Lenient().Config()
		if err == nil {
			cfg.RuntimeParams = map[string]string{"role": "none", "search_path": "pg_catalog", "synchronous_commit": "local"}
			conn, err = pgconn.ConnectConfig(ctx, cfg)
		}
		return err
	})
	return conn, err
}

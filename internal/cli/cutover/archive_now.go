package cutover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

const (
	// primaryWithin is how long the primary may take to answer. A restore must also work without one.
	primaryWithin = 5 * time.Second
	// archiveWithin is how long it may take to archive its latest WAL.
	archiveWithin = 30 * time.Second
)

// switchSQL commits, because a recovery stops only at a commit after its target time. It returns no row if nothing is archived.
const switchSQL = `BEGIN; SET role = none; SET search_path = pg_catalog; SET synchronous_commit = local;
SELECT txid_current() WHERE NOT pg_is_in_recovery(); COMMIT;
SELECT pg_walfile_name(pg_switch_wal()) WHERE NOT pg_is_in_recovery() AND current_setting('archive_mode') <> 'off'`

// archiveNow makes every moment up to now a possible target. With wait, it returns when the archive has that WAL.
func archiveNow(ctx context.Context, a *session.App, cluster string, wait bool) error {
	early, cancel := context.WithTimeout(ctx, primaryWithin)
	defer cancel()
	var conn *session.SQLConn
	err := a.With(early, cluster, func(s *session.Session) error {
		c, err := s.View(early)
		if leader, ok := c.Find(c.Leader.Name); err == nil && ok {
			conn, err = session.OpenSQL(early, s.SuperuserLogin(leader, cmp.Or(s.Config.Postgres.Database, "postgres")), func(string) {})
			return err
		}
		return cmp.Or(err, errors.New("the cluster has no leader"))
	})
	if err != nil {
		return err
	}
	defer conn.Close()
	r, err := conn.Run(early, switchSQL)
	if err != nil || !wait || len(r.Rows) == 0 {
		return err
	}
	segment := r.Rows[0][0].Text()
	ctx, cancel = context.WithTimeoutCause(ctx, archiveWithin, fmt.Errorf("the segment %s still waits for the archive", segment))
	defer cancel()
	for {
		r, err := conn.Run(ctx, "SELECT 1 FROM pg_ls_archive_statusdir() WHERE name = "+pgconf.QuoteLiteral(segment+".ready"))
		if err != nil || len(r.Rows) == 0 || routines.Wait(ctx, 50*time.Millisecond) != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
}

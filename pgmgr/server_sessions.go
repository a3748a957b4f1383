package pgmgr

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A changed password or an expired certificate locks all agents out at once. So do clients that log in as a superuser and use
// up max_connections, and a locked catalog. A failover must still work, so its steps use sessions that are open already.

// keptStatements are those of a failover and of a change of the synchronous standbys. Those that have an effect, or fail on a
// standby, are only planned.
var keptStatements = []string{
	recoveringSQL, upstreamSQL, receiverSQL, detachedSQL, startupSQL, checkpointerSQL, promotedSQL, namesSQL,
	"EXPLAIN " + endBlockersSQL, "EXPLAIN " + commitSQL, "EXPLAIN " + flushedSQL,
}

// keepSession makes sure of the session for those statements. The server must accept connections.
func (m *Manager) keepSession(ctx context.Context) {
	m.openKept(ctx, m.Monitor.withDetour(m.Config()), keptStatements)
}

// withAnySession is withKept. If that gets no session, it falls back on the monitoring session, so f must be brief.
func (m *Manager) withAnySession(ctx context.Context, op string, f func(*pgconn.PgConn) error) error {
	connected := false
	err := m.withKept(ctx, op, func(conn *pgconn.PgConn) error {
		connected = true
		return f(conn)
	})
	if !connected && RefusesAgent(err) {
		m.Monitor.Lend(ctx, func(conn *pgconn.PgConn) { err = orClassed(ErrUnknown, op, f(conn)) })
	}
	return err
}

// seenPromoted returns the timeline if the monitoring session shows that recovery has ended, and otherwise 0.
func (m *Manager) seenPromoted(ctx context.Context) events.Timeline {
	r, err := m.Monitor.Ask(ctx, m.Config())
	if err != nil || r.Recovering {
		return 0
	}
	return pgdata.ParseTimelineHex(r.TimelineHex)
}

package sandbox

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// line is a connection that is reused between polls, so that the server need not fork for each.
type line struct {
	conn       *pgx.Conn
	postmaster int
}

func (l *line) close() {
	if l != nil {
		_ = l.conn.PgConn().Conn().Close() // skip the Terminate message, which could block in a partition
	}
}

// Look reads one value from the node's PostgreSQL with a read-only statement. It reuses a connection, but behaves as a
// new one would. A kept connection is used only while its postmaster runs, and its failure is not reported as the
// result.
func (n *Node) Look(ctx context.Context, into any, sql string, args ...any) error {
	postmaster, runs := n.PostmasterPID()
	if kept := n.line.Swap(nil); kept != nil {
		if runs && postmaster == kept.postmaster && !standsStill(postmaster) && kept.conn.QueryRow(ctx, sql, args...).Scan(into) == nil {
			n.line.Swap(kept).close()
			return nil
		}
		kept.close()
	}
	conn, err := pgx.Connect(ctx, n.DSN())
	if err != nil {
		return fmt.Errorf("connect to %s: %w", n.name, err)
	}
	err = conn.QueryRow(ctx, sql, args...).Scan(into)
	n.line.Swap(&line{conn, postmaster}).close()
	if err != nil {
		return fmt.Errorf("ask %s: %w", n.name, err)
	}
	return nil
}

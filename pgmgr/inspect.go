package pgmgr

import (
	"context"

	"github.com/pgregent/regent/events"
)

// Inspect returns the first value of a query, for a tool that runs beside the agent. It logs in as the agent does, at
// another member's server or, if at is nil, at this host's, and the session is read-only.
func Inspect(ctx context.Context, cfg Config, at *events.Upstream, query string) (string, error) {
	s := cfg.local(appVerb)
	s.params = map[string]string{"default_transaction_read_only": "on", "search_path": "pg_catalog"}
	if at != nil {
		s.host, s.port, s.version = at.Host, at.Port, 0
	}
	conn, err := s.connect(ctx)
	if err != nil {
		return "", err
	}
	defer hangUp(conn)
	values, err := row(ctx, conn, query)
	if err != nil {
		return "", err
	}
	return values[0], nil
}

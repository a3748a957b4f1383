package readiness

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/pgregent/regent/events"
)

// agesSQL assigns no transaction ID, so it works when none is left. An invalid database doesn't count for PostgreSQL
// either, and a vacuum holds nothing back. The text of a query is left out, because it may have values.
const agesSQL = `WITH databases AS (SELECT datname, age(datfrozenxid) AS xids, mxid_age(datminmxid) AS multixacts
  FROM pg_database WHERE datconnlimit <> -2),
sessions AS (SELECT *, extract(epoch FROM now() - xact_start)::bigint AS seconds FROM pg_stat_activity
  WHERE pid <> pg_backend_pid() AND backend_type <> 'autovacuum worker' AND pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum)),
holders (kind, name, database, age, seconds) AS (
  SELECT 'prepared', gid, database::text, age(transaction), extract(epoch FROM now() - prepared)::bigint FROM pg_prepared_xacts
  UNION ALL SELECT 'transaction', pid::text, datname, age(backend_xid), seconds FROM sessions
  UNION ALL SELECT CASE WHEN active AND slot_type = 'physical' THEN 'feedback' ELSE 'slot' END, slot_name, database,
    greatest(age(xmin), age(catalog_xmin)), NULL FROM pg_replication_slots
  UNION ALL SELECT 'feedback', application_name, NULL, age(backend_xmin), NULL FROM pg_stat_replication
  UNION ALL SELECT 'snapshot', pid::text, datname, age(backend_xmin), seconds FROM sessions WHERE backend_type <> 'walsender')
SELECT json_build_object('version', current_setting('server_version_num')::int,
  'xids', (SELECT json_build_object('age', xids, 'database', datname, 'freeze_at', current_setting('autovacuum_freeze_max_age')::int)
    FROM databases ORDER BY xids DESC, datname LIMIT 1),
  'multixacts', (SELECT json_build_object('age', multixacts, 'database', datname,
    'freeze_at', current_setting('autovacuum_multixact_freeze_max_age')::int) FROM databases ORDER BY multixacts DESC, datname LIMIT 1),
  'holders', (SELECT json_agg(h) FROM (SELECT DISTINCT ON (kind) * FROM holders WHERE age > 0 ORDER BY kind, age DESC, name) h))`

// Ages asks the running server how far it is from wraparound, and what holds vacuum back.
func (m *Manager) Ages(ctx context.Context) (ages events.Ages, err error) {
	ctx, cancel := context.WithTimeout(ctx, readyStep)
	defer cancel()
	rows, err := m.AskIn(ctx, m.Config().AgentDatabase(), agesSQL)
	if err == nil {
		err = json.Unmarshal([]byte(strings.Join(rows, "")), &ages)
	}
	if err != nil {
		return events.Ages{}, fmt.Errorf("read the age of the oldest transaction ID: %w", err)
	}
	return ages, nil
}

package pgmgr

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/pgregent/regent/events"
)

// AgesSQL assigns no transaction ID, so it works when none is left. An invalid database doesn't count for PostgreSQL
// either. A vacuum holds nothing back, nor does an invalidated slot, although that still shows its xmin. Version 12 has no
// wal_status. The result is published, so it leaves out queries and the names of prepared transactions. A session without
// track_activities shows no times, and counts as busy.
const AgesSQL = `WITH databases AS (SELECT datname AS database, NOT datallowconn AS closed, datistemplate, datfrozenxid, datminmxid
  FROM pg_database WHERE datconnlimit <> -2),
busy AS MATERIALIZED (SELECT pg_stat_get_backend_pid(i) AS process FROM pg_stat_get_backend_idset() i
  WHERE pg_stat_get_backend_xact_start(i) IS NOT NULL OR pg_stat_get_backend_activity_start(i) IS NULL),
sessions AS (SELECT pid, backend_type, backend_xid, backend_xmin, extract(epoch FROM now() - xact_start)::bigint AS seconds
  FROM busy, pg_stat_get_activity(process)
  WHERE pid <> pg_backend_pid() AND backend_type <> 'autovacuum worker' AND pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum)),
holders (kind, name, age, seconds) AS (
  SELECT 'prepared', transaction::text, age(transaction), extract(epoch FROM now() - prepared)::bigint FROM pg_prepared_xacts
  UNION ALL SELECT 'transaction', pid::text, age(backend_xid), seconds FROM sessions
  UNION ALL SELECT CASE WHEN active AND slot_type = 'physical' THEN 'feedback' ELSE 'slot' END, slot_name,
    greatest(age(xmin), age(catalog_xmin)), NULL FROM pg_replication_slots s WHERE to_jsonb(s) ->> 'wal_status' IS DISTINCT FROM 'lost'
  UNION ALL SELECT 'feedback', application_name, age(backend_xmin), NULL FROM ` + WalsendersSQL + `
  UNION ALL SELECT 'snapshot', pid::text, age(backend_xmin), seconds FROM sessions WHERE backend_type <> 'walsender')
SELECT json_build_object('version', current_setting('server_version_num')::int,
  'max_senders', current_setting('max_wal_senders')::int, 'max_slots', current_setting('max_replication_slots')::int,
  'xids', (SELECT to_json(d) FROM (SELECT age(datfrozenxid), database, closed,
    current_setting('autovacuum_freeze_max_age')::int AS freeze_at FROM databases ORDER BY 1 DESC, closed, datistemplate, 2 LIMIT 1) d),
  'multixacts', (SELECT to_json(d) FROM (SELECT mxid_age(datminmxid) AS age, database, closed,
    current_setting('autovacuum_multixact_freeze_max_age')::int AS freeze_at
    FROM databases ORDER BY 1 DESC, closed, datistemplate, 2 LIMIT 1) d),
  'holders', (SELECT json_agg(h) FROM (SELECT DISTINCT ON (kind) * FROM holders WHERE age > 0 ORDER BY kind, age DESC, name) h))`

// Ages asks the running server how far it is from wraparound, and what holds vacuum back.
func (m *Manager) Ages(ctx context.Context) (ages events.Ages, err error) {
	ctx, cancel := context.WithTimeout(ctx, readyStep)
	defer cancel()
	rows, err := m.AskIn(ctx, m.Config().AgentDatabase(), AgesSQL)
	if err == nil {
		err = json.Unmarshal([]byte(strings.Join(rows, "")), &ages)
	}
	if err != nil {
		return events.Ages{}, fmt.Errorf("read the age of the oldest transaction ID: %w", err)
	}
	return ages, nil
}

package pgmgr

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// PostgreSQL copies the statement of every session for any question about one of its processes. pg_stat_activity and
// pg_stat_replication copy them once more, beyond work_mem into a temporary file. So the monitor uses neither view, and asks about
// processes only when the answer may have changed.

const (
	activityStatement = "regent_activity"
	// activityMaxAge is how old the count of sessions may be.
	activityMaxAge = 5 * time.Second
)

// These take the place of the two views in a FROM clause. Each yields the columns of pg_stat_get_activity as a.
const (
	// auxiliariesSQL are the processes without a role, such as the startup process, the walreceiver and the checkpointer.
	auxiliariesSQL = `(SELECT pg_catalog.pg_stat_get_backend_pid(i) AS auxiliary FROM pg_catalog.pg_stat_get_backend_idset() i
  WHERE pg_catalog.pg_stat_get_backend_userid(i) = 0 OFFSET 0) p, pg_catalog.pg_stat_get_activity(p.auxiliary) a`
	// WalsendersSQL are the walsenders, with the columns of pg_stat_get_wal_senders as w.
	WalsendersSQL = `pg_catalog.pg_stat_get_wal_senders() w, pg_catalog.pg_stat_get_activity(w.pid) a`
)

// activitySQL describes the walsenders and the auxiliary processes, which have no role. Only a client's process has a port.
const activitySQL = `
WITH senders AS (SELECT pid FROM pg_catalog.pg_stat_get_wal_senders()),
processes AS (SELECT pg_catalog.pg_stat_get_backend_pid(i) AS pid, pg_catalog.pg_stat_get_backend_userid(i) AS role,
    pg_catalog.pg_stat_get_backend_client_port(i) AS port FROM pg_catalog.pg_stat_get_backend_idset() i),
sessions AS (SELECT pg_catalog.count(port) FROM processes WHERE pid NOT IN (TABLE senders))
SELECT pg_catalog.row_to_json(o)::pg_catalog.text FROM (SELECT
  pg_catalog.max(COALESCE(a.wait_event, 'nothing')) FILTER (WHERE a.backend_type = 'startup') AS startup_waits,
  pg_catalog.max(a.pid) FILTER (WHERE a.backend_type = 'startup') AS startup_pid,
  pg_catalog.max(a.pid) FILTER (WHERE a.backend_type = 'checkpointer') AS checkpointer,
  pg_catalog.json_object_agg(a.pid, pg_catalog.json_build_object('user', pg_catalog.pg_get_userbyid(a.usesysid),
    'name', a.application_name, 'addr', a.client_addr)) FILTER (WHERE a.usesysid IS NOT NULL) AS clients,
  GREATEST((TABLE sessions) - 2, 0) AS other_sessions,
  (TABLE sessions) >= pg_catalog.current_setting('max_connections')::pg_catalog.int4
    - pg_catalog.current_setting('superuser_reserved_connections')::pg_catalog.int4
    - COALESCE(pg_catalog.current_setting('reserved_connections', true), '0')::pg_catalog.int4 AS used_up
  FROM (TABLE senders UNION SELECT pid FROM processes WHERE role = 0 AND port IS NULL) p, pg_catalog.pg_stat_get_activity(p.pid) a) o`

// MonitorProcesses is what is known of the server's own processes. A crash replaces them, but ends the monitor's session too.
type MonitorProcesses struct {
	// StartupWaits is the startup process's wait event. It is "nothing" also while replay keeps up with a stream.
	StartupWaits string `json:"startup_waits"`
	StartupPID   int    `json:"startup_pid"`
	Checkpointer int    `json:"checkpointer"`
	// OtherSessions counts the client sessions beside the two that the agent keeps.
	OtherSessions int `json:"other_sessions"`
	// UsedUp is true if max_connections leaves no room for an ordinary role.
	UsedUp bool `json:"used_up"`
}

// WalsenderClient is who has connected to a walsender.
type WalsenderClient struct {
	User string `json:"user"`
	Name string `json:"name"`
	Addr string `json:"addr"`
}

// serverActivity is the last answer to activitySQL.
type serverActivity struct {
	MonitorProcesses
	Clients map[int]WalsenderClient `json:"clients"`
	at      time.Time
	// shape is that of the row before it.
	shape string
}

// shape changes with the server's role, and whenever a walsender may have another client or name.
func (r MonitorRow) shape() string {
	shape := fmt.Append(nil, r.Recovering)
	for _, s := range r.Standbys {
		shape = fmt.Appendln(shape, s.PID, s.State, s.SyncPriority)
	}
	return string(shape)
}

func (r MonitorRow) streams() bool {
	return r.Receiver != nil && r.Receiver.Status == "streaming" && r.Received != 0
}

// describes reports whether the answer still holds for a later row.
func (a serverActivity) describes(r MonitorRow) bool {
	unnamed := func(s Walsender) bool { _, known := a.Clients[s.PID]; return !known }
	return time.Since(a.at) < activityMaxAge && a.shape == r.shape() && a.Checkpointer != 0 && !slices.ContainsFunc(r.Standbys, unnamed)
}

// readWithActivity returns a whole row.
func (mo *Monitor) readWithActivity(ctx context.Context) (MonitorRow, error) {
	r, err := mo.read(ctx)
	heldUp := false
	if first := r.Replayed; err == nil && r.streams() && first < r.Received {
		r, err = mo.read(ctx)
		heldUp = r.Replayed == first || r.ApplyDelayMS > 0
	}
	if err != nil {
		return r, err
	}
	if mo.activity.describes(r) && (!r.Recovering || r.streams() && !heldUp) {
		mo.activity.StartupWaits = "nothing"
		return mo.activity.complete(r), nil
	}
	fresh := serverActivity{at: time.Now(), shape: r.shape()}
	if err := mo.run(ctx, &fresh, activityStatement); err != nil {
		return r, err
	}
	mo.activity = fresh
	if r.Recovering { // a wait for WAL proves only a position that is read after it (S25)
		r, err = mo.read(ctx)
	}
	return fresh.complete(r), err
}

// complete adds the answer to a row. It leaves out a walsender that has ended meanwhile, or has no client yet.
func (a serverActivity) complete(r MonitorRow) MonitorRow {
	var named []Walsender
	for _, s := range r.Standbys {
		if client, known := a.Clients[s.PID]; known {
			s.WalsenderClient = client
			named = append(named, s)
		}
	}
	slices.SortStableFunc(named, func(a, b Walsender) int { return strings.Compare(a.Name, b.Name) })
	r.MonitorProcesses, r.Standbys = a.MonitorProcesses, named
	return r
}

package pgmgr

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

const (
	// statementTimeout is the server's limit for the monitoring query.
	statementTimeout = 2 * time.Second
	monitorStatement = "regent_monitor"
	codeCanceled     = "57014"
)

// Monitor holds the one connection that observations use, with the monitoring query prepared.
type Monitor struct {
	// turn guards the session, so observations queue up.
	turn                         monitorTurn
	prepareTimeout, queryTimeout routines.Timeout
	Conn                         *pgconn.PgConn
	// by is the login that opened Conn. tried is the last one that was tried.
	by, tried monitorLogin
	triedAt   time.Time
	// loadTime is the last configuration load whose pending restarts are known. pg_settings is the expensive part of the
	// query, and changes only with a load.
	loadTime string
	activity serverActivity

	// Promoting keeps the query from asking whether replay is paused. If recovery ended just then, the server would log an ERROR.
	Promoting atomic.Bool

	failed atomic.Pointer[string]
	detour atomic.Bool

	mu      sync.Mutex // guards what follows
	pending ParameterChanges
	// reads are the configuration files that the server was started with, by the names of their settings.
	reads map[string]string
	// timeline is the highest that the standby is known to have received or replayed since its start. It is current only
	// while replay stays at timelineAt, because WAL from pg_wal or the archive may lead to a later timeline.
	timeline   events.Timeline
	timelineAt ReplayPlace
}

// monitorSQL returns the statement that yields an observation in one row, apart from what activitySQL adds. Its cost must not grow
// with the sessions. Its parameters are the time of the last configuration load that the caller knows, and Promoting.
func monitorSQL() string {
	return `
SELECT pg_catalog.row_to_json(o)::pg_catalog.text FROM (SELECT
  r.recovering,
  CASE WHEN NOT r.recovering THEN pg_catalog.pg_current_wal_flush_lsn() END AS flushed,
  CASE WHEN NOT r.recovering THEN pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn()), 1, 8) END AS timeline_hex,
  CASE WHEN r.recovering THEN pg_catalog.pg_last_wal_receive_lsn() END AS received,
  CASE WHEN r.recovering THEN pg_catalog.pg_last_wal_replay_lsn() END AS replayed,
  CASE WHEN r.may_pause THEN pg_catalog.pg_is_wal_replay_paused() END AS replay_paused,
  pg_catalog.current_setting('ssl') = 'off' AS no_tls,
  pg_catalog.current_setting('archive_mode') AS archive_mode,
  pg_catalog.current_setting('` + GUCWorkers + `') = '0' AS no_workers,
  CASE WHEN r.may_pause AND pg_catalog.pg_is_wal_replay_paused() THEN ` + limitsSQL() + ` END AS limits,
  pg_catalog.pg_last_xact_replay_timestamp()::pg_catalog.text AS replayed_at,
  (SELECT timeline_id FROM pg_catalog.pg_control_checkpoint()) AS checkpoint_timeline,
  (SELECT min_recovery_end_timeline FROM pg_catalog.pg_control_recovery()) AS recovery_timeline,
  pg_catalog.current_setting('server_version_num')::pg_catalog.int4 AS version,
  pg_catalog.pg_postmaster_start_time()::pg_catalog.text AS started_at,
  pg_catalog.current_setting('primary_conninfo') AS conninfo,
  pg_catalog.current_setting('` + GUCSyncNames + `') AS sync_names,
  pg_catalog.current_setting('` + gucSyncHeld + `', true) AS sync_held,
  pg_catalog.current_setting('recovery_target_timeline') AS target_timeline,
  pg_catalog.current_setting('synchronous_commit') AS sync_commit,
  (EXTRACT(epoch FROM pg_catalog.current_setting('recovery_min_apply_delay')::pg_catalog.interval) * 1000)::pg_catalog.int8 AS apply_delay_ms,
  (EXTRACT(epoch FROM pg_catalog.current_setting('idle_replication_slot_timeout', true)::pg_catalog.interval))::pg_catalog.int8 AS slot_timeout_s,
  pg_catalog.current_setting('sync_replication_slots', true) AS syncs_slots,
  (SELECT pg_catalog.row_to_json(w) FROM (SELECT status, received_tli, latest_end_lsn, conninfo
    FROM pg_catalog.pg_stat_get_wal_receiver() WHERE pid IS NOT NULL) w) AS receiver,
  (SELECT pg_catalog.json_agg(s) FROM (SELECT pid, state, flush_lsn, replay_lsn, sync_state, sync_priority
     FROM pg_catalog.pg_stat_get_wal_senders() ORDER BY pid) s) AS standbys,
  (SELECT pg_catalog.json_agg(s) FROM (SELECT *
     FROM pg_catalog.pg_replication_slots WHERE NOT temporary ORDER BY slot_name) s) AS slots,
  pg_catalog.pg_conf_load_time()::pg_catalog.text AS loaded_at,
  CASE WHEN pg_catalog.pg_conf_load_time()::pg_catalog.text IS DISTINCT FROM $1::pg_catalog.text THEN EXISTS (
     SELECT 1 FROM pg_catalog.pg_settings WHERE ` + pendingWhere + `) END AS pending_restart,
  CASE WHEN pg_catalog.pg_conf_load_time()::pg_catalog.text IS DISTINCT FROM $1::pg_catalog.text THEN (
     SELECT pg_catalog.json_object_agg(name, setting) FROM pg_catalog.pg_settings
     WHERE name IN ('config_file', 'hba_file', 'ident_file')) END AS reads
  FROM (SELECT recovering, recovering AND NOT $2::pg_catalog.bool AS may_pause FROM pg_catalog.pg_is_in_recovery() recovering) r) o`
}

// MonitorRow is the answer. A value is zero when the server isn't in the role that has it.
type MonitorRow struct {
	Recovering         bool            `json:"recovering"`
	Flushed            lsnText         `json:"flushed"`
	TimelineHex        string          `json:"timeline_hex"`
	Received           lsnText         `json:"received"`
	Replayed           lsnText         `json:"replayed"`
	ReplayPaused       bool            `json:"replay_paused"`
	ArchiveMode        string          `json:"archive_mode"`
	NoTLS              bool            `json:"no_tls"`
	NoWorkers          bool            `json:"no_workers"`
	Limits             map[string]int  `json:"limits"`
	ReplayedAt         string          `json:"replayed_at"`
	CheckpointTimeline events.Timeline `json:"checkpoint_timeline"`
	RecoveryTimeline   events.Timeline `json:"recovery_timeline"`
	Version            int             `json:"version"`
	StartedAt          string          `json:"started_at"`
	Conninfo           string          `json:"conninfo"`
	SyncNames          string          `json:"sync_names"`
	SyncHeld           string          `json:"sync_held"`
	TargetTimeline     string          `json:"target_timeline"`
	SyncCommit         string          `json:"sync_commit"`
	ApplyDelayMS       int64           `json:"apply_delay_ms"`
	SlotTimeoutS       int64           `json:"slot_timeout_s"`
	SyncsSlots         string          `json:"syncs_slots"`
	Receiver           *struct {
		Status      string          `json:"status"`
		ReceivedTLI events.Timeline `json:"received_tli"`
		LatestEnd   lsnText         `json:"latest_end_lsn"`
		Conninfo    string          `json:"conninfo"`
	} `json:"receiver"`
	Standbys []Walsender `json:"standbys"`
	Slots    []struct {
		Name        string  `json:"slot_name"`
		Type        string  `json:"slot_type"`
		Active      bool    `json:"active"`
		RestartLSN  lsnText `json:"restart_lsn"`
		Database    string  `json:"database"`
		Plugin      string  `json:"plugin"`
		Synced      bool    `json:"synced"`
		Failover    bool    `json:"failover"`
		TwoPhase    bool    `json:"two_phase"`
		ActivePID   int     `json:"active_pid"`
		Confirmed   lsnText `json:"confirmed_flush_lsn"`
		Xmin        *string `json:"xmin"`
		CatalogXmin *string `json:"catalog_xmin"`
		WALStatus   string  `json:"wal_status"` // since PostgreSQL 13, hence the whole row
	} `json:"slots"`
	LoadedAt       string `json:"loaded_at"`
	PendingRestart *bool  `json:"pending_restart"`
	// Reads is null for a role that may not see it.
	Reads map[string]string `json:"reads"`
	MonitorProcesses
}

// Walsender is a walsender.
type Walsender struct {
	PID          int     `json:"pid"`
	State        string  `json:"state"`
	Flushed      lsnText `json:"flush_lsn"`
	Replayed     lsnText `json:"replay_lsn"`
	SyncState    string  `json:"sync_state"`
	SyncPriority int     `json:"sync_priority"`
	WalsenderClient
}

// waitsForWAL reports whether the startup process has reached the end of the available WAL. It goes by the wait event,
// whose names differ between PostgreSQL 12 and later versions. The event is empty for a role that may not see it.
func (r MonitorRow) waitsForWAL() bool {
	switch r.StartupWaits {
	case "", "RecoveryWalAll", "RecoveryWalStream", "RecoveryRetrieveRetryInterval":
		return true
	default:
		return false
	}
}

// ReplayPlace is how far a server has replayed since it was started.
type ReplayPlace struct {
	startedAt string
	replayed  lsnText
}

// Place returns how far the server has replayed.
func (r MonitorRow) Place() ReplayPlace { return ReplayPlace{r.StartedAt, r.Replayed} }

// slotStates returns the server's replication slots, as the monitor saw them.
func (r MonitorRow) slotStates() (out []events.SlotState) {
	for _, s := range r.Slots {
		slot := events.SlotState{
			Name: s.Name, Type: s.Type, Active: s.Active, RestartLSN: events.LSN(s.RestartLSN), Lost: s.WALStatus == "lost",
			Database: s.Database, Plugin: s.Plugin, Synced: s.Synced, Failover: s.Failover, TwoPhase: s.TwoPhase,
			Confirmed: events.LSN(s.Confirmed), HoldsRows: s.Xmin != nil || s.CatalogXmin != nil,
		}
		for _, sender := range r.Standbys {
			if s.Active && sender.PID == s.ActivePID {
				slot.Consumer = strings.TrimSpace(sender.Name + " " + sender.Addr)
			}
		}
		out = append(out, slot)
	}
	return out
}

// lsnText is an LSN in PostgreSQL's form; null is zero.
type lsnText events.LSN

// UnmarshalJSON reads "X/Y" or null.
func (l *lsnText) UnmarshalJSON(b []byte) error {
	if string(b) == "null" {
		*l = 0
		return nil
	}
	s, err := strconv.Unquote(string(b))
	if err != nil {
		return fmt.Errorf("read LSN %s: %w", b, err)
	}
	v, err := events.ParseLSN(s)
	*l = lsnText(v)
	return err
}

// Ask performs the round trip, connecting first if need be. A kept connection
// that turns out to be dead (the server was restarted) is replaced once.
func (mo *Monitor) Ask(ctx context.Context, cfg Config) (MonitorRow, error) {
	return inTurn(ctx, &mo.turn, func(ctx context.Context) (MonitorRow, error) { return mo.ask(ctx, mo.withDetour(cfg)) })
}

func (mo *Monitor) ask(ctx context.Context, cfg Config) (MonitorRow, error) {
	if mo.Conn != nil {
		mo.renew(ctx, cfg)
		row, err := mo.query(ctx)
		if err == nil || !isConnLost(err) {
			return row, err
		}
	}
	if mo.Conn == nil {
		if err := mo.connect(ctx, cfg); err != nil {
			return MonitorRow{}, err
		}
	}
	return mo.query(ctx)
}

// connect opens the session and prepares the query. The session has a fixed search_path, a generic plan and a statement
// timeout.
func (mo *Monitor) connect(ctx context.Context, cfg Config) error {
	s := LocalTarget(cfg, AppMonitor)
	s.Params = map[string]string{
		"statement_timeout": strconv.FormatInt(statementTimeout.Milliseconds(), 10),
		"search_path":       "pg_catalog", "plan_cache_mode": "force_generic_plan", "jit": "off", "datestyle": "ISO",
	}
	conn, err := ConnectLocal(ctx, cfg, s)
	mo.tried, mo.triedAt = loginOf(cfg), time.Now()
	mo.noteLogin(err)
	if err != nil {
		if cfg.Database == spareDatabase {
			mo.detour.Store(false)
		}
		return err
	}
	ctx, cancel := mo.prepareTimeout.Begin(ctx, answerTimeout+statementTimeout+time.Second)
	defer cancel()
	for name, sql := range map[string]string{monitorStatement: monitorSQL(), activityStatement: activitySQL, syncWaitStatement: syncWaitSQL} {
		_, err = conn.Prepare(ctx, name, sql, nil)
		for end, _ := ctx.Deadline(); SQLCode(err) == codeCanceled && time.Until(end) > answerTimeout; {
			_, err = conn.Prepare(ctx, name, sql, nil) // it is faster each time, because the session's caches fill
		}
		if err != nil {
			HangUp(conn)
			return err
		}
	}
	_ = conn.Exec(ctx, executeSQL(syncWaitStatement, "0")).Close() // plans it, which needs catalogs that may be locked later
	mo.Conn, mo.by, mo.loadTime, mo.activity = conn, loginOf(cfg), "", serverActivity{}
	return nil
}

// query runs the prepared statement. Any failure other than an SQL error drops the connection.
func (mo *Monitor) query(ctx context.Context) (MonitorRow, error) {
	ctx, cancel := mo.queryTimeout.Begin(ctx, answerTimeout)
	defer cancel()
	r, err := mo.readWithActivity(ctx)
	var pending ParameterChanges
	if err == nil && r.PendingRestart != nil && *r.PendingRestart {
		pending, err = askPending(ctx, mo.Conn)
	}
	if err != nil {
		if SQLCode(err) == "" || mo.Conn.IsClosed() {
			HangUp(mo.Conn)
			mo.Conn = nil
		}
		return MonitorRow{}, err
	}
	if r.PendingRestart != nil {
		mo.mu.Lock()
		defer mo.mu.Unlock()
		mo.loadTime, mo.pending, mo.reads = r.LoadedAt, pending, r.Reads
	}
	return r, nil
}

// read runs the monitoring query alone.
func (mo *Monitor) read(ctx context.Context) (r MonitorRow, err error) {
	params := []string{mo.loadTime, strconv.FormatBool(mo.Promoting.Load())}
	err = mo.run(ctx, &r, monitorStatement, params...)
	if SQLCode(err) == codeWrongState { // a promotion by hand has ended in the middle of the query
		err = mo.run(ctx, &r, monitorStatement, params...)
	}
	return r, err
}

// run decodes the JSON that a prepared statement yields.
func (mo *Monitor) run(ctx context.Context, into any, statement string, params ...string) error {
	res, err := mo.Conn.Exec(ctx, executeSQL(statement, params...)).ReadAll()
	switch {
	case err != nil:
		return err
	case len(res) != 1 || len(res[0].Rows) != 1:
		return ErrNoRow
	}
	return json.Unmarshal(res[0].Rows[0][0], into)
}

// executeSQL runs a prepared statement in one message. Between those of the extended protocol, the server would process a reload
// inside the transaction. It then looks up default_text_search_config in the catalogs, which may be locked.
func executeSQL(statement string, params ...string) string {
	if len(params) == 0 {
		return "EXECUTE " + statement
	}
	var literals []string
	for _, p := range params {
		literals = append(literals, pgconf.QuoteLiteral(p))
	}
	return "EXECUTE " + statement + "(" + strings.Join(literals, ", ") + ")"
}

// timelineOf returns the highest timeline that a standby is known to have received or replayed. current is false if
// replay may have reached a later one. The control file can lag behind until the next restartpoint.
func (mo *Monitor) timelineOf(r MonitorRow) (tl events.Timeline, current bool) {
	mo.mu.Lock()
	defer mo.mu.Unlock()
	if mo.timelineAt.startedAt == r.StartedAt {
		tl = mo.timeline
	}
	return max(tl, r.RecoveryTimeline, r.CheckpointTimeline), mo.timelineAt == r.Place()
}

// Learn records a timeline that the server has named no earlier than it gave the row.
func (mo *Monitor) Learn(r MonitorRow, tl events.Timeline) {
	mo.mu.Lock()
	defer mo.mu.Unlock()
	if mo.timelineAt.startedAt == r.StartedAt {
		tl = max(tl, mo.timeline)
	}
	mo.timeline, mo.timelineAt = tl, r.Place()
}

// pendingChanges returns the changes that need a restart, and the files that the server reads. Both maps are replaced
// and never modified, so they can be shared.
func (mo *Monitor) pendingChanges() (pending ParameterChanges, reads map[string]string) {
	mo.mu.Lock()
	defer mo.mu.Unlock()
	return mo.pending, mo.reads
}

// Close ends the session.
func (mo *Monitor) Close(context.Context) {
	defer mo.turn.seize()()
	HangUp(mo.Conn)
	mo.Conn = nil
}

// pendingSQL lists the changes that need a restart: the current value with its unit, and the last value in the files.
// Not every role may read pg_file_settings. If files is false, the new value is null.
func pendingSQL(files bool) string {
	next, undone := "NULL", "false"
	if files {
		// The next start has these on its command line, which overrides ALTER SYSTEM. PostgreSQL sets the flag all the same.
		forced := "s.name IN ('" + strings.Join(pgconf.CommandLineNames(), "', '") + "')"
		next = `(SELECT f.setting FROM pg_catalog.pg_file_settings f WHERE pg_catalog.lower(f.name) = s.name
AND NOT (` + forced + ` AND f.sourcefile LIKE '%/` + AutoConf + `') ORDER BY f.seqno DESC LIMIT 1)`
		// PostgreSQL leaves the flag set when a line that was added is removed again.
		undone = "s.source = 'default' AND " + next + " IS NULL OR " + forced + " AND s.setting IS NOT DISTINCT FROM " + next
	}
	return `SELECT name, pg_catalog.current_setting(name), ` + next +
		` FROM pg_catalog.pg_settings s WHERE NOT (` + undone + `) AND ` + pendingWhere
}

// pendingWhere leaves out what the agent itself changes with a member's role.
const pendingWhere = `pending_restart
       AND name NOT IN ('hot_standby', 'data_directory') AND (name, source) <> ('restore_command', 'command line')
       AND name NOT LIKE 'recovery\_target%'`

// askPending reads the changes that wait for a restart.
func askPending(ctx context.Context, conn *pgconn.PgConn) (ParameterChanges, error) {
	result := conn.ExecParams(ctx, pendingSQL(true), nil, nil, nil, nil).Read()
	if result.Err != nil && SQLCode(result.Err) != "" {
		result = conn.ExecParams(ctx, pendingSQL(false), nil, nil, nil, nil).Read()
	}
	if result.Err != nil {
		return nil, result.Err
	}
	out := ParameterChanges{}
	for _, row := range result.Rows {
		if len(row) != 3 {
			return nil, errors.New("read pg_settings: expected three columns")
		}
		c := parameterChange{Old: string(row[1]), New: "?"}
		if row[2] != nil {
			c.New = string(row[2])
		}
		out[string(row[0])] = c
	}
	return out, nil
}

// blockersSQL selects the sessions that replay is waiting for. PostgreSQL identifies them only for a lock conflict, and
// pg_blocking_pids does not know the startup process. For a snapshot, buffer pin or tablespace conflict, the query
// selects every session with an open transaction. $1 is whether the startup process's title says "waiting", which is
// the only sign of a snapshot conflict in PostgreSQL 12. Each call of pg_stat_get_activity goes through all sessions, so they are
// sorted before, and a LIMIT spares the other calls.
const blockersSQL = `
FROM (SELECT pg_catalog.pg_stat_get_backend_pid(i) AS pid, pg_catalog.pg_stat_get_backend_xact_start(i) AS began
  FROM pg_catalog.pg_stat_get_backend_idset() i, (SELECT wait_event, CASE WHEN wait_event_type = 'Lock' THEN ARRAY(
      SELECT held.pid FROM pg_catalog.pg_locks wanted JOIN pg_catalog.pg_locks held USING (locktype, database, relation)
      WHERE wanted.pid = a.pid AND NOT wanted.granted AND held.granted) END AS holders
    FROM ` + auxiliariesSQL + ` WHERE backend_type = 'startup' LIMIT 1) s
  WHERE pg_catalog.pg_stat_get_backend_pid(i) = ANY (s.holders)
    OR s.holders IS NULL AND pg_catalog.pg_stat_get_backend_xact_start(i) IS NOT NULL
      AND (s.wait_event LIKE 'RecoveryConflict%' OR s.wait_event IN ('BufferPin', 'BufferCleanup') OR $1::pg_catalog.bool)
  ORDER BY began) blocker, pg_catalog.pg_stat_get_activity(blocker.pid) a
WHERE a.pid = blocker.pid AND a.backend_type = 'client backend' AND a.pid <> pg_catalog.pg_backend_pid()
  AND a.application_name NOT IN ('` + AppMonitor + `', '` + AppOperation + `')
ORDER BY blocker.began`

// blockerWords describes a session. It omits the query text, which may hold secrets, because the API serves this
// without authentication.
const blockerWords = `pg_catalog.format('pid %s (user %s, application "%s")',
  a.pid, pg_catalog.pg_get_userbyid(a.usesysid), a.application_name)`

// ReplayBlocker describes the oldest session that replay is waiting for. It returns "" if there is none, or if the
// query fails.
func (mo *Monitor) ReplayBlocker(ctx context.Context) string {
	blocker, _ := inTurn(ctx, &mo.turn, func(ctx context.Context) (string, error) { return mo.replayBlocker(ctx), nil })
	return blocker
}

func (mo *Monitor) replayBlocker(ctx context.Context) string {
	if mo.Conn == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	r, err := QueryRow(ctx, mo.Conn, "SELECT "+blockerWords+blockersSQL+" LIMIT 1", "false")
	if err != nil {
		if mo.Conn.IsClosed() {
			mo.Conn = nil
		}
		return ""
	}
	return r[0]
}

// limitsSQL reads the current values of the parameters that a standby needs as high as its primary.
func limitsSQL() string {
	return `(SELECT pg_catalog.json_object_agg(name, setting::pg_catalog.int4) FROM pg_catalog.pg_settings WHERE name IN (
    '` + strings.Join(pgdata.StandbyLimitNames(), "', '") + `'))`
}

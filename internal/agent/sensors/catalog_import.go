package sensors

import (
	"context"
	"encoding/json"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/base/pgpass"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

const (
	// stallAfter is how many probes must fail before that is reported. PostgreSQL restarts a worker after five seconds.
	stallAfter = 4
	// sourceWithin limits a question to the source.
	sourceWithin = 4 * time.Second
)

// importSQL takes only a superuser's subscription, because the agent reads the files that its connection string names.
const importSQL = `SELECT description, datname, subenabled, subconninfo,
  (SELECT max(pid) FROM pg_stat_subscription WHERE subid = s.oid AND relid IS NULL),
  EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND granted AND (classid::int8 << 32 | objid::int8) = ` + health.ImportLock + `)
FROM pg_shdescription JOIN pg_database d ON d.oid = objoid AND classoid = 'pg_database'::regclass
LEFT JOIN pg_subscription s ON subdbid = d.oid AND strpos(description, '"' || subname || '"') > 0
  AND subowner IN (SELECT oid FROM pg_authid WHERE rolsuper)
WHERE starts_with(description, '` + health.ImportPrefix + `') ORDER BY datname <> 'regent_import'`

// look is an import at one moment.
type look struct {
	// These are from the import's record.
	Slot, Into string
	Subscribed bool

	renamed, enabled, running bool
	worker                    string // the PID of the apply worker
	slot                      *slot  // nil unless the source has answered
}

// slot is the import's slot on the source.
type slot struct {
	Lost       bool
	Confirmed  string
	Lag, Limit int64
}

// importWatch tells from a series of looks when an import has stalled.
type importWatch struct {
	last     look
	failures int
	cause    string
	least    *int64 // the smallest lag so far
}

// see takes the rows of importSQL, and returns nil if no import is open.
func (w *importWatch) see(ctx context.Context, rows [][][]byte, dataDir string) *health.Import {
	for _, row := range rows {
		l := look{renamed: string(row[1]) != "regent_import", worker: string(row[4])}
		l.enabled, l.running = string(row[2]) == "t", string(row[5]) == "t"
		if json.Unmarshal(row[0][len(health.ImportPrefix):], &l) != nil || l.renamed && string(row[1]) != l.Into {
			continue
		}
		if row[3] != nil && !l.renamed {
			l.slot = askSource(ctx, string(row[3]), l.Slot, dataDir)
		}
		return w.assess(l)
	}
	*w = importWatch{}
	return nil
}

func (w *importWatch) assess(l look) *health.Import {
	if l.Slot != w.last.Slot {
		*w = importWatch{}
	}
	replicates := l.Subscribed && l.enabled && !l.renamed
	switch cause := l.trouble(w.last.worker); {
	case cause != "":
		w.failures, w.cause = w.failures+1, cause
	case replicates && l.slot != nil && w.last.slot != nil && l.slot.Lag > 0 && l.slot.Confirmed == w.last.slot.Confirmed:
		// A worker may last for a while, and then fail at the same change again.
	default:
		w.failures = 0
	}
	w.last = l
	open := &health.Import{Running: l.running}
	if w.failures >= stallAfter {
		open.Stall = w.cause
	}
	if l.slot != nil && !l.slot.Lost {
		open.Lag = &l.slot.Lag
	}
	// After a long copy the lag is large, and that is no problem as long as it shrinks.
	if !replicates {
		w.least = nil
	} else if open.Lag != nil {
		if w.least == nil || *open.Lag < *w.least {
			w.least = open.Lag
		}
		open.Growing = *open.Lag > *w.least+l.slot.Limit
	}
	return open
}

// trouble returns why the import makes no progress at this moment, or "". It quotes nothing, since errors may have row data.
func (l look) trouble(formerWorker string) string {
	switch {
	case l.running && (l.renamed || !l.Subscribed || !l.enabled):
		return ""
	case l.renamed:
		return "the cut-over is done, but the command has ended before its clean-up, which needs --cut-over again"
	case !l.Subscribed:
		return "the command has ended before the copy was complete"
	case l.slot != nil && l.slot.Lost:
		return "the source has lost the replication slot or its WAL, so the import must be abandoned"
	case !l.enabled:
		return "the subscription is disabled or gone, and no command is running"
	case l.worker != "" && l.worker == formerWorker:
		return ""
	case l.slot == nil:
		return "the subscription's worker keeps failing, and the primary can't log in to the source"
	default:
		return "the subscription's worker keeps failing, as after a change of the source's schema; the primary's log has the error"
	}
}

// askSource logs in as the subscription does, but to another database, because the cut-over counts and ends the sessions of the
// imported one. It returns nil if that fails.
func askSource(ctx context.Context, conninfo, name, dataDir string) *slot {
	ctx, cancel := context.WithTimeout(ctx, sourceWithin)
	defer cancel()
	p, err := pgconf.ParseConninfo(conninfo)
	if err != nil {
		return nil
	}
	for _, file := range []string{"passfile", "sslrootcert", "sslcert", "sslkey", "sslcrl"} {
		if p[file] != "" && p[file] != "system" {
			p[file] = pgconf.RelativeTo(dataDir, p[file])
		}
	}
	if passwords, err := os.ReadFile(p["passfile"]); err == nil && p["password"] == "" {
		port, _ := strconv.Atoi(p["port"])
		p["password"] = pgpass.File(passwords).Find([]string{p["host"]}, port, "", p["user"])
	}
	sql := `SELECT to_json(r) FROM (SELECT restart_lsn IS NULL OR to_jsonb(s) ->> 'wal_status' = 'lost' AS lost,
		  confirmed_flush_lsn AS confirmed, greatest(pg_current_wal_lsn() - confirmed_flush_lsn, 0)::int8 AS lag,
		  pg_size_bytes(current_setting('max_wal_size')) AS limit
		FROM (SELECT) AS one LEFT JOIN pg_replication_slots s ON slot_name = $name$` + strings.ReplaceAll(name, "$", "") + `$name$) AS r`
	for _, database := range []string{"postgres", "template1"} {
		cfg, err := pgclient.Params(p).Config()
		if err != nil || database == p["dbname"] {
			continue
		}
		cfg.Database, cfg.Password = database, p["password"] // the agent's PGPASSWORD is not for the source
		var s slot
		if results, err := ask(ctx, pgconn.ConnectConfig, cfg, sql); err == nil && json.Unmarshal(results[0].Rows[0][0], &s) == nil {
			return &s
		}
	}
	return nil
}

package server

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/pgmgr/internal/session"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// A fast shutdown waits for walsenders twice. Before the checkpoint it waits for the logical ones, which exit when
// their clients have confirmed everything. After the checkpoint the physical ones send the rest of the WAL, which a
// successor needs.

// sendersWithin limits the login and the query for the walsenders before a planned stop.
const sendersWithin = 2 * time.Second

// sendersSQL yields two lists of pids: the physical walsenders, and the readers of the slots that $1 names.
const sendersSQL = `SELECT
  (SELECT pg_catalog.string_agg(pid::pg_catalog.text, ' ') FROM pg_catalog.pg_stat_activity
     WHERE backend_type = 'walsender' AND datid IS NULL),
  (SELECT pg_catalog.string_agg(active_pid::pg_catalog.text, ' ') FROM pg_catalog.pg_replication_slots
     WHERE slot_name::pg_catalog.text = ANY (pg_catalog.string_to_array($1, ',')))`

// streamingTitle matches the title of a physical walsender that has sent something, unless update_process_title is off.
var streamingTitle = regexp.MustCompile(` streaming [0-9A-F]+/[0-9A-F]+$`)

// findSenders asks the server for the pids of its physical walsenders, and of those that read the slots, unless the titles
// show that all are physical. It logs in for that, because the monitoring session may be stuck or busy with a slow observation.
func (m *Manager) findSenders(ctx context.Context, slots []string) (physical, readers []int) {
	senders := pgproc.OfKind(pgproc.OfServer(m.Config().DataDir), pgproc.KindWALSender)
	if !slices.ContainsFunc(senders, func(p pgproc.Process) bool { return !streamingTitle.MatchString(p.Title) }) {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, sendersWithin)
	defer cancel()
	err := m.WithLocal(ctx, "list the walsenders", func(conn *pgconn.PgConn) error {
		r, err := session.Row(ctx, conn, sendersSQL, strings.Join(slots, ","))
		if err == nil {
			physical, readers = parsePIDs(r[0]), parsePIDs(r[1])
		}
		return err
	})
	if err != nil {
		m.Log.Debug("cannot query the walsenders; the stop goes by their titles, and waits for all consumers", "err", err)
	}
	return physical, readers
}

func parsePIDs(list string) (pids []int) {
	for pid := range strings.FieldsSeq(list) {
		pids = append(pids, spec.Atoi(pid))
	}
	return pids
}

// physical reports whether a walsender is known to be physical.
func (s *shutdown) physical(p pgproc.Process) bool {
	return streamingTitle.MatchString(p.Title) || slices.Contains(s.standbys, p.PID)
}

// streamsFreely reports whether a walsender serves a physical standby that is reading its data. Any other walsender may
// block a shutdown.
func (s *shutdown) streamsFreely(p pgproc.Process) bool {
	state := pgproc.Field(p.Read("status"), "State")
	return s.physical(p) && state != "T" && state != "t" && !p.HasUnsent()
}

// endSenders terminates each walsender once, and reports whether it terminated any. Their clients will request the
// missing WAL again.
func (s *shutdown) endSenders(senders []pgproc.Process) bool {
	before := len(s.ended)
	for _, p := range senders {
		if !slices.Contains(s.ended, p.PID) {
			s.m.Log.Warn("terminating a walsender that holds up the shutdown", "pid", p.PID, "title", p.Title)
			p.Terminate()
			s.ended = append(s.ended, p.PID)
		}
	}
	return len(s.ended) > before
}

// insist repeats the signal to walsenders that were terminated. One whose socket is full blocks while it sends the message
// about its end, and only a second signal makes it give that up.
func (s *shutdown) insist(senders []pgproc.Process) {
	for _, p := range senders {
		if slices.Contains(s.ended, p.PID) {
			p.Terminate()
		}
	}
}

package pgmgr

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// A fast shutdown waits for walsenders twice. Before the checkpoint it waits for the logical ones, which exit when
// their clients have confirmed everything, and for any whose socket is full. After the checkpoint the physical ones send the rest of
// the WAL, which a successor needs.

// sendersWithin limits the query for the walsenders before a planned stop.
const sendersWithin = 2 * time.Second

// sendersSQL yields three lists of pids: the physical walsenders, the readers of the slots that $1 names, and the standby $2.
const sendersSQL = `SELECT
  (SELECT pg_catalog.string_agg(a.pid::pg_catalog.text, ' ') FROM ` + WalsendersSQL + `
     WHERE backend_type = 'walsender' AND datid IS NULL),
  (SELECT pg_catalog.string_agg(active_pid::pg_catalog.text, ' ') FROM pg_catalog.pg_replication_slots
     WHERE slot_name::pg_catalog.text = ANY (pg_catalog.string_to_array($1, ','))),
  (SELECT pg_catalog.string_agg(a.pid::pg_catalog.text, ' ') FROM ` + WalsendersSQL + ` WHERE application_name = $2 AND $2 <> '')`

// knownSenders are pids of walsenders: those that are known to be physical, those of StopOptions.Resumable, and the successor's.
type knownSenders struct{ standbys, resumable, successor []int }

// streamingTitle matches the title of a physical walsender that has sent something, unless update_process_title is off.
var streamingTitle = regexp.MustCompile(` streaming [0-9A-F]+/[0-9A-F]+$`)

// findSenders asks the server which walsender is which, unless the titles show that all are physical, and none has data waiting.
func (m *Manager) findSenders(ctx context.Context, o StopOptions) (known knownSenders) {
	senders := pgproc.OfKind(pgproc.OfServer(m.Config().DataDir), pgproc.KindWALSender)
	if !slices.ContainsFunc(senders, func(p pgproc.Process) bool { return !streamingTitle.MatchString(p.Title) || p.HasUnsent() }) {
		return known
	}
	ctx, cancel := context.WithTimeout(ctx, sendersWithin)
	defer cancel()
	err := m.withKept(ctx, "list the walsenders", func(conn *pgconn.PgConn) error {
		r, err := QueryRow(ctx, conn, sendersSQL, strings.Join(o.Resumable, ","), events.StandbyName(o.Successor))
		if err == nil {
			known = knownSenders{parsePIDs(r[0]), parsePIDs(r[1]), parsePIDs(r[2])}
		}
		return err
	})
	if err != nil {
		m.Log.Debug("cannot query the walsenders; the stop goes by their titles, and waits for all consumers", "err", err)
	}
	return known
}

func parsePIDs(list string) (pids []int) {
	for pid := range strings.FieldsSeq(list) {
		pids = append(pids, Atoi(pid))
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

// dispensable reports whether the shutdown should not wait for a walsender, because its client gets the rest from the
// next primary. A standby's is left alone unless it holds the stop up.
func (s *shutdown) dispensable(p pgproc.Process) bool {
	if !s.physical(p) && s.checkpointed.IsZero() {
		return s.o.Restart || slices.Contains(s.resumable, p.PID)
	}
	bystander := s.o.Restart || len(s.successor) > 0 && !slices.Contains(s.successor, p.PID)
	return bystander && s.work.stalledFor() >= restartGrace && !s.streamsFreely(p)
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

// EndStream terminates the physical walsender under a member's name, if it has confirmed just that position.
func (m *Manager) EndStream(ctx context.Context, name events.NodeName, flushed events.LSN) error {
	return m.withKept(ctx, "end an abandoned stream", func(conn *pgconn.PgConn) error {
		pids, err := QueryColumn(ctx, conn, `SELECT a.pid, pg_catalog.pg_terminate_backend(a.pid)
			FROM `+WalsendersSQL+`
			WHERE a.datid IS NULL AND a.application_name = $1 AND w.flush_lsn = $2::pg_catalog.pg_lsn`, events.StandbyName(name), flushed.String())
		for _, pid := range pids {
			m.Log.Info("terminating a walsender that its standby has given up", "pid", pid, "standby", string(name))
		}
		return err
	})
}

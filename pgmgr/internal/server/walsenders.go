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

// sendersWithin limits the query for physical walsenders before a planned stop.
const sendersWithin = time.Second

// streamingTitle matches the title of a physical walsender that has sent something, unless update_process_title is off.
var streamingTitle = regexp.MustCompile(` streaming [0-9A-F]+/[0-9A-F]+$`)

// physicalSenders asks the server for the pids of its physical walsenders, if their titles don't tell.
func (m *Manager) physicalSenders(ctx context.Context) (pids []int) {
	senders := pgproc.OfKind(pgproc.OfServer(m.Config().DataDir), pgproc.KindWALSender)
	if !slices.ContainsFunc(senders, func(p pgproc.Process) bool { return !streamingTitle.MatchString(p.Title) }) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sendersWithin)
	defer cancel()
	err := m.WithLocal(ctx, "list the walsenders", func(conn *pgconn.PgConn) error {
		found, err := session.Column(ctx, conn, "SELECT pid FROM pg_catalog.pg_stat_activity WHERE backend_type = 'walsender' AND datid IS NULL")
		for _, pid := range found {
			pids = append(pids, spec.Atoi(pid))
		}
		return err
	})
	if err != nil {
		m.Log.Debug("cannot query the walsenders; using their titles to tell physical from logical ones", "err", err)
	}
	return pids
}

// sendersOf asks the server for the pids of the processes that read these slots.
func (m *Manager) sendersOf(ctx context.Context, slots []string) (pids []int) {
	if len(slots) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sendersWithin)
	defer cancel()
	err := m.WithLocal(ctx, "list the consumers", func(conn *pgconn.PgConn) error {
		found, err := session.Column(ctx, conn, `SELECT active_pid FROM pg_catalog.pg_replication_slots
			WHERE active AND slot_name::pg_catalog.text = ANY (pg_catalog.string_to_array($1, ','))`, strings.Join(slots, ","))
		for _, pid := range found {
			pids = append(pids, spec.Atoi(pid))
		}
		return err
	})
	if err != nil {
		m.Log.Debug("cannot query the consumers; the stop waits for all of them", "err", err)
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

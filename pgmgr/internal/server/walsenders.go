package server

import (
	"context"
	"regexp"
	"slices"
	"time"

	"github.com/pgregent/regent/pgmgr/internal/monitor"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// A fast shutdown waits for walsenders twice. Before the checkpoint it waits for the logical ones, which exit when
// their clients have confirmed everything. After the checkpoint the physical ones send the rest of the WAL, which a
// successor needs.

// sendersWithin limits each query for the walsenders before a planned stop.
const sendersWithin = time.Second

// streamingTitle matches the title of a physical walsender that has sent something, unless update_process_title is off.
var streamingTitle = regexp.MustCompile(` streaming [0-9A-F]+/[0-9A-F]+$`)

// findSenders asks the server for the pids of its physical walsenders, and of those that read the slots, unless the titles
// show that all are physical. It uses the monitoring session: what clients change during a login would lengthen the shutdown.
func (m *Manager) findSenders(ctx context.Context, slots []string) (physical, readers []int) {
	senders := pgproc.OfKind(pgproc.OfServer(m.Config().DataDir), pgproc.KindWALSender)
	if !slices.ContainsFunc(senders, func(p pgproc.Process) bool { return !streamingTitle.MatchString(p.Title) }) {
		return nil, nil
	}
	ask := func(mo *monitor.Monitor) (monitor.Row, error) {
		ctx, cancel := context.WithTimeout(ctx, sendersWithin)
		defer cancel()
		return mo.Ask(ctx, m.Config())
	}
	r, err := ask(m.Monitor)
	if err != nil { // the session may be stuck, or a slow observation may have used up the time
		var own monitor.Monitor
		defer own.Close(ctx)
		r, err = ask(&own)
	}
	if err != nil {
		m.Log.Debug("cannot query the walsenders; the stop goes by their titles, and waits for all consumers", "err", err)
	}
	for _, s := range r.Slots {
		if s.Active && slices.Contains(slots, s.Name) {
			readers = append(readers, s.ActivePID)
		}
	}
	return r.PhysicalSenders, readers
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

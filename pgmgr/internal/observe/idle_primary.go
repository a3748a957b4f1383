package observe

import (
	"context"
	"fmt"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/monitor"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// A primary that writes no WAL has no commit that could block on a standby, or be confirmed by the wrong one. So it needn't be
// polled: the kernel reports its next write, and the end of each of its walsenders.

// longPageHeader is how far the insert position is ahead of the flushed one at the start of a segment, although no record is.
const longPageHeader = 40

// idleWatch is the state of ObserveAndWatch.
type idleWatch struct {
	// last describes the previous observation if that found an idle primary, and senders are its walsenders. repeated is
	// set if the one before was the same. Nothing is watched sooner, because on a busy primary the watch would end at once.
	last     string
	senders  []int
	repeated bool
	// armed is nil while nothing is watched. It ends with the first event, or by disarm.
	armed  context.Context
	disarm context.CancelFunc
}

// ObserveAndWatch is Observe for a single caller. If it sets Watched, then wake is called once when the primary next writes WAL
// or loses a walsender, unless another observation comes first. A nil wake ends the watch.
func (m *Manager) ObserveAndWatch(ctx context.Context, wake func()) (events.PostgresState, error) {
	w := &m.idle
	if wake == nil || w.armed != nil && w.armed.Err() != nil {
		w.reset()
	}
	if w.repeated && w.armed == nil { // before the query, so that nothing happens unseen in between
		if err := m.armIdleWatch(wake); err != nil {
			m.Log.Debug("the idle primary is polled", "err", err)
		}
	}
	var r monitor.Row
	st, err := m.observe(ctx, &r)
	var senders []int
	for _, s := range r.Standbys {
		senders = append(senders, s.PID)
	}
	switch now := fmt.Sprint(st.PID, r.Flushed, senders); {
	case err != nil || wake == nil || !st.Ready || st.InRecovery || !allFlushed(r):
		w.reset()
	case now != w.last:
		w.reset()
		w.last, w.senders = now, senders
	default:
		w.repeated, st.Watched = true, w.armed != nil && childrenOf(st.PID, senders)
	}
	return st, err
}

// allFlushed reports whether no WAL is on its way to the disk. A flush that is under way would end without another write.
func allFlushed(r monitor.Row) bool {
	const page = 8192 // with smaller pages, the primary is polled while its WAL ends on one
	return r.Inserted == r.Flushed || r.Flushed%page == 0 && r.Inserted-r.Flushed <= longPageHeader
}

// childrenOf guards against a server in another PID namespace, whose numbers mean other processes here.
func childrenOf(postmaster int, pids []int) bool {
	for _, pid := range pids {
		if pgproc.StatOf(pid).Parent != postmaster {
			return false
		}
	}
	return true
}

func (w *idleWatch) reset() {
	if w.armed != nil {
		w.disarm()
	}
	*w = idleWatch{}
}

func (m *Manager) armIdleWatch(wake func()) error {
	w := &m.idle
	ctx, cancel := context.WithCancel(context.Background())
	watch := func(e instance.Event, err error) error {
		if err == nil {
			m.idleWaits.Go(func() {
				if _ = e.Await(ctx); ctx.Err() == nil { // a wait that fails must not pass for quiet either
					cancel()
					wake()
				}
			})
		}
		return err
	}
	var err error
	for _, pid := range w.senders {
		if err == nil {
			err = watch(instance.ExitOf(pid))
		}
	}
	if err == nil {
		err = watch(instance.WriteIn(m.Config().DataPath("pg_wal")))
	}
	if err != nil {
		cancel()
		return err
	}
	w.armed, w.disarm = ctx, cancel
	return nil
}

// EndWatch ends the watch of ObserveAndWatch. Only that method's caller may call it.
func (m *Manager) EndWatch() {
	m.idle.reset()
	m.idleWaits.Wait()
}

package observe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/monitor"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// An idle primary needn't be queried for its standbys. The kernel shows whatever could change what its next commit waits for, and
// that commit itself (ADR 0047).

// longPageHeader is how far the insert position is ahead of the flushed one at the start of a segment, although no record is.
const longPageHeader = 40

// idleWatch is the state of ObserveAndWatch.
type idleWatch struct {
	// last describes the previous observation if that found an idle primary, with this postmaster and these walsenders. repeated
	// is set if the one before was the same. Nothing is watched sooner, because on a busy primary the watch would end at once.
	last       string
	postmaster int
	senders    []int
	repeated   bool
	// armed is nil while nothing is watched. It ends with the first event, or by disarm.
	armed  context.Context
	disarm context.CancelFunc
}

// ObserveAndWatch is Observe for a single caller. If it sets Watched, then wake is called when the primary next writes WAL, reloads
// its configuration, or gains or loses a walsender, unless another observation comes first. A nil wake ends the watch.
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
	switch now := fmt.Sprint(st.PID, r.Flushed, r.LoadedAt, senders); {
	case err != nil || wake == nil || !st.Ready || st.InRecovery || !allFlushed(r):
		w.reset()
	case now != w.last:
		w.reset()
		w.last, w.postmaster, w.senders = now, st.PID, senders
	default:
		w.repeated, st.Watched = true, w.armed != nil
	}
	return st, err
}

// allFlushed reports whether no WAL is on its way to the disk. A flush that is under way would end without another write.
func allFlushed(r monitor.Row) bool {
	const page = 8192 // with smaller pages, the primary is polled while its WAL ends on one
	return r.Inserted == r.Flushed || r.Flushed%page == 0 && r.Inserted-r.Flushed <= longPageHeader
}

func (w *idleWatch) reset() {
	if w.armed != nil {
		w.disarm()
	}
	*w = idleWatch{}
}

func (m *Manager) armIdleWatch(wake func()) error {
	w, cfg := &m.idle, m.Config()
	postmaster, senders := w.postmaster, w.senders
	if all := childrenOf(postmaster); len(all) == 0 || slices.ContainsFunc(senders, func(pid int) bool { return !slices.Contains(all, pid) }) {
		return errors.New("/proc doesn't list the walsenders") // in another PID namespace, for example
	}
	ctx, cancel := context.WithCancel(context.Background())
	await := func(event func(context.Context) error) {
		m.idleWaits.Go(func() {
			if _ = event(ctx); ctx.Err() == nil { // a wait that fails must not pass for quiet either
				cancel()
				wake()
			}
		})
	}
	var failed error
	watch := func(e instance.Event, err error) {
		if failed = errors.Join(failed, err); err == nil {
			await(e.Await)
		}
	}
	for _, pid := range senders {
		watch(instance.ExitOf(pid))
	}
	// Every reload opens pg_hba.conf. The other configuration files would do too, but observations read those.
	_, reads := m.Monitor.PendingChanges()
	watch(instance.WriteOrUse(cfg.DataPath("pg_wal"), reads["hba_file"]))
	if failed != nil {
		cancel()
		return failed
	}
	await(func(ctx context.Context) error { return m.awaitWalsender(ctx, postmaster, senders) })
	w.armed, w.disarm = ctx, cancel
	return nil
}

// awaitWalsender returns when the postmaster has a walsender besides the known ones. No event reports a fork to an ordinary user,
// so it looks at the postmaster's children whenever the agent wakes up for its heartbeats.
func (m *Manager) awaitWalsender(ctx context.Context, postmaster int, known []int) error {
	inherited := pgproc.TitleOf(postmaster)
	for routines.Tick(ctx, events.PulseEvery) {
		others := slices.DeleteFunc(childrenOf(postmaster), func(pid int) bool { return slices.Contains(known, pid) })
		if m.titles.findWalsender(others, inherited, pgproc.TitleOf) {
			return nil
		}
	}
	return context.Cause(ctx)
}

// titlesMaxAge is how long a PID is taken for the same process without a look. It spans the polling after a single write.
const titlesMaxAge = 5 * time.Second

// childTitles remembers which children are no walsenders. It outlasts a watch, or each write would cost a read for every session.
type childTitles struct {
	mu    sync.Mutex
	reads map[int]int // how often each child has shown a title of its own
	at    time.Time
}

// findWalsender reports whether one of the children is a walsender. A child keeps the inherited title until its client has said
// what it is. Its own is read twice, since it may be half written.
func (c *childTitles) findWalsender(children []int, inherited string, titleOf func(pid int) string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) > titlesMaxAge {
		c.reads = nil
	}
	reads := make(map[int]int, len(children))
	for _, pid := range children {
		if reads[pid] = c.reads[pid]; reads[pid] == 2 {
			continue
		}
		child := pgproc.Process{PID: pid, Title: titleOf(pid)}
		if len(pgproc.OfKind([]pgproc.Process{child}, pgproc.KindWALSender)) > 0 {
			return true
		}
		if child.Title != inherited {
			reads[pid]++
		}
	}
	c.reads, c.at = reads, time.Now()
	return false
}

func childrenOf(parent int) (pids []int) {
	for field := range strings.FieldsSeq(pgproc.Process{PID: parent}.Read("children")) {
		pid, _ := strconv.Atoi(field)
		pids = append(pids, pid)
	}
	return pids
}

// EndWatch ends the watch of ObserveAndWatch. Only that method's caller may call it.
func (m *Manager) EndWatch() {
	m.idle.reset()
	m.idleWaits.Wait()
}

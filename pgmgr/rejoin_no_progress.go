package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/procfs"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// Rejoining has no time limit, because a copy, a rewind or a recovery may take hours. It fails when it makes no
// progress (S44).

// StartFollowing returns these errors if the upstream answers.
var (
	// ErrNoWAL means that the standby needs WAL to become consistent, and gets none.
	ErrNoWAL = errors.New("it needs more WAL before it accepts connections, and gets none")
	// ErrWALGone is ErrNoWAL where the upstream has removed that WAL.
	ErrWALGone = fmt.Errorf("%w: the upstream has removed it", ErrNoWAL)
)

const (
	stallPoll = 500 * time.Millisecond
	// goneAfter is how long a starting standby waits for WAL before its upstream is asked whether it has it.
	goneAfter = 3 * time.Second
)

// watchedForStall runs work, and calls stalled every stallPoll. If stalled returns an error, work is canceled, and both errors
// are returned.
func watchedForStall(ctx context.Context, stalled func(context.Context) error, work func(context.Context) error) (stall, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watch sync.WaitGroup
	watch.Go(func() {
		for routines.Pause(ctx, stallPoll) {
			if why := stalled(ctx); why != nil && ctx.Err() == nil {
				stall = why
				cancel(why)
			}
		}
	})
	err = work(ctx)
	cancel(nil)
	watch.Wait()
	if err == nil {
		return nil, nil
	}
	return stall, err
}

// runCopy runs pg_basebackup or pg_rewind, and kills it if it makes no progress for Config.StallTimeout. Before its
// first byte it may wait for the source's checkpoint, as long as the source answers.
func (m *Manager) runCopy(ctx context.Context, t Tool, source events.Upstream) (out string, err error) {
	cfg := m.Config()
	last, since := "", time.Now()
	_, err = watchedForStall(ctx, func(ctx context.Context) error {
		now, busy := toolActivity(cfg, t)
		if busy || now != last {
			last, since = now, time.Now()
		}
		if time.Since(since) < cfg.StallLimit() {
			return nil
		}
		if p := m.toolProgress(); (p == nil || p.Done == 0) && m.upstreamAnswers(ctx, source) {
			since = time.Now()
			return nil
		}
		return fmt.Errorf("nothing has been received from %s for %s", source.Name, cfg.StallLimit().Round(100*time.Millisecond))
	}, func(ctx context.Context) (err error) {
		out, err = m.RunTool(ctx, t)
		return err
	})
	return out, err
}

func (m *Manager) upstreamAnswers(ctx context.Context, up events.Upstream) bool {
	ctx, cancel := context.WithTimeout(ctx, min(m.Config().StallLimit(), 30*time.Second))
	defer cancel()
	_, err := m.identifyUpstream(ctx, m.Config(), up)
	return err == nil
}

// toolActivity returns a value that changes when the running tool reads, writes or computes. busy is true if the tool
// waits for the local disk or for a child, or if its state is unknown. Its children's activity does not count, because
// WAL keeps streaming while a copy is stalled.
func toolActivity(c Config, t Tool) (activity string, busy bool) {
	for _, pid := range pgproc.WorkingIn(cmp.Or(t.Dir, c.RunDir)) {
		st := pgproc.StatOf(pid)
		if st.PPID != os.Getpid() || !strings.Contains(pgproc.TitleOf(pid), filepath.Base(c.Tool(t.Name))) {
			continue
		}
		counters, err := pgproc.Get(pid, procfs.Proc.IO)
		waitsIn, _ := pgproc.Get(pid, procfs.Proc.Wchan)
		return fmt.Sprint(st.CPUTime(), counters), err != nil || st.State == "D" || waitsIn == "do_wait"
	}
	return "", true
}

// StartFollowing is Start as a standby, without a limit on the recovery time. A server that lacks the WAL to become
// consistent would never accept connections, so it is stopped if no WAL arrives. The error is then ErrUnavailable, and
// also ErrNoWAL unless the upstream is unreachable.
func (m *Manager) StartFollowing(ctx context.Context, o StartOptions) error {
	if o.Upstream == nil || o.Upstream.Remote {
		return m.Start(ctx, o) // there is nothing else to try
	}
	w := walWait{Manager: m, upstream: *o.Upstream, since: time.Now()}
	stall, err := watchedForStall(ctx, w.stalled, func(ctx context.Context) error { return m.Start(ctx, o) })
	if stall == nil && err != nil {
		return blameData(err, err.Error(), cannotRecover)
	}
	if stall == nil {
		return err
	}
	const op = "start PostgreSQL"
	if err := m.Stop(ctx, StopOptions{Mode: keeper.StopImmediate}); err != nil {
		return fmt.Errorf("%s: %w: %w", op, stall, err)
	}
	return Unavailable(op, stall)
}

// walWait watches the startup process of a standby that doesn't accept connections yet.
type walWait struct {
	*Manager
	upstream events.Upstream
	// furthest is the last segment that it has read or requested, without the timeline. reading is true if it had a
	// segment open at the last poll.
	furthest     string
	reading      bool
	since, asked time.Time
}

var anySegment = regexp.MustCompile(`[0-9A-F]{8}([0-9A-F]{16})`)

// stalled checks which segment the startup process has open. It keeps a segment open while it replays, however slowly,
// and closes it when it finds no more WAL. Before the first segment it syncs the data directory.
func (w *walWait) stalled(ctx context.Context) error {
	cfg := w.Config()
	pid := auxiliaryPID(cfg, pgproc.KindStartup)
	names, reading := pgproc.TitleOf(pid), false
	fds := pgproc.OpenFiles(pid)
	for _, to := range fds {
		if pgdata.SegmentName.MatchString(filepath.Base(to)) {
			names, reading = names+" "+filepath.Base(to), true
		}
	}
	before := w.furthest
	for _, name := range anySegment.FindAllStringSubmatch(names, -1) {
		w.furthest = max(w.furthest, name[1])
	}
	unknown := pid == 0 || len(fds) == 0 || w.furthest == "" // which is no evidence of a stall
	replays := w.furthest != before || reading && w.reading
	if unknown || replays {
		w.since = time.Now()
	}
	w.reading = reading
	switch waited := time.Since(w.since); {
	case waited >= cfg.StallLimit() && !w.upstreamAnswers(ctx, w.upstream):
		return fmt.Errorf("it needs more WAL before it accepts connections, and %s is unreachable", w.upstream.Name)
	case waited >= cfg.StallLimit():
		return cmp.Or(w.gone(ctx), ErrNoWAL)
	case waited >= goneAfter && time.Since(w.asked) >= goneAfter && !w.PollsSlowly(): // otherwise the archive may still supply it
		w.asked = time.Now()
		return w.gone(ctx)
	}
	return nil
}

// gone is ErrWALGone if the upstream says that it has removed the segment.
func (w *walWait) gone(ctx context.Context) error {
	up, err := w.upstreamPosition(ctx, w.upstream)
	h := pgdata.WALHistory{Timeline: up.Timeline, Lineage: up.Lineage, Size: events.LSN(w.KnownControl().WALSegmentSize)}
	at, ok := h.Start("00000000" + w.furthest)
	if err != nil || !ok || h.Size == 0 {
		return nil
	}
	if name := h.Segment(at); w.WALRemoved(ctx, w.upstream, at, pgdata.ParseTimelineHex(name[:8])) {
		return fmt.Errorf("%w (segment %s on %s)", ErrWALGone, name, w.upstream.Name)
	}
	return nil
}

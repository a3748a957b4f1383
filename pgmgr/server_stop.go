package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// StopOptions say how to stop. The zero value is a fast stop that waits for ever.
type StopOptions struct {
	// Mode is the first mode to use. The default is fast.
	Mode keeper.StopMode
	// Checkpoint marks a planned stop. It begins with PrepareStop, unless Prepared says that the caller has run that. The
	// stop continues if PrepareStop fails, or makes no progress for CheckpointTimeout (0 means no limit).
	Checkpoint, Prepared bool
	CheckpointTimeout    time.Duration
	// Restart means that the same primary is started again at once. The stop does not wait for its standbys and its
	// archiver, which get the rest after the start. A planned stop first waits for the file that is being archived.
	// An immediate stop ends a shutdown that somebody else has begun, and is refused if they start the server again. It
	// waits for the archiver only if that shutdown has written its checkpoint.
	Restart bool
	// Postmaster, unless 0, is the pid of the server that is meant. The stop is refused if another one runs.
	Postmaster int
	// Resumable are logical slots that the successor has too. A planned stop waits only briefly for their consumers, which
	// get the rest from the successor.
	Resumable []string
	// Successor is the standby that needs all WAL. If it is connected, a planned stop waits only briefly for others that accept none.
	Successor events.NodeName
	// LastCall is called after that checkpoint, right before clients lose the server.
	LastCall func(context.Context)
	// ImmediateAfter escalates to an immediate stop when the fast one has made no progress for that long. Walsenders that
	// block it are terminated first, which restarts the timer. KillAfter escalates an immediate stop to killing all
	// processes. 0 means never.
	ImmediateAfter, KillAfter time.Duration
	// Limit escalates a fast stop after that long, even if it makes progress. 0 means never.
	Limit time.Duration
	// Urgent is for a standby that a failover is waiting for. Without it, no timeout escalates a fast stop that only waits for the
	// archiver: that would kill archive_command, and could leave half a segment in the archive.
	Urgent bool
	// Deadline, unless zero, is when a fast stop is escalated at the latest, but see Urgent. The checkpoint, LastCall, and walsenders
	// that block the stop each get half of the time that is left.
	Deadline time.Time
	// OnShutDown is called once, on the caller's goroutine, as soon as a primary's control file says "shut down". No
	// client session is left then and none can begin, although the last processes may still archive or wait for a standby
	// (S15). It gets what ShutdownLSN returns. After it returns, Stop keeps waiting and escalating.
	OnShutDown func(end, idle events.LSN)
	// OnProgress is called whenever the stop is seen to advance.
	OnProgress func()
	// OnKilled is called once if killed processes do not exit, because they wait in the kernel for a hung volume. None of
	// them will run again (S1). Stop keeps waiting for them.
	OnKilled func()
}

const (
	// controlPoll is how often a stop checks whether the control file has changed.
	controlPoll = 2 * time.Millisecond
	// archiverGrace is how long the archiver may continue after the shutdown checkpoint. It then exits after its current
	// file.
	archiverGrace = 2 * time.Second
	// restartGrace is how long a restart waits for logical consumers before the shutdown checkpoint, and after it for
	// standbys that accept no WAL. The other standbys get archiverGrace.
	restartGrace = 500 * time.Millisecond
	// killGrace is how long killed processes get to exit before they count as hung in the kernel.
	killGrace = 500 * time.Millisecond
	// hurryWithin covers the 5 s that a postmaster gives a stuck process, and the keeper's wait for a pg_ctl.
	hurryWithin = 10 * time.Second
)

var (
	errEscalate = errors.New("the stop takes too long")
	errReplaced = errors.New("it has been restarted from outside")
)

// Stop stops the server, and returns nil only when no process of the data directory is left (S1). It succeeds if the
// server is already down. ErrUnknown means that ctx ended first, and the server continues to stop.
func (m *Manager) Stop(ctx context.Context, o StopOptions) error {
	const op = "stop PostgreSQL"
	ks, err := m.Keeper.Status(ctx)
	if err != nil {
		return fromKeeper(op, err)
	}
	if pid := m.unmanagedPID(ks); ks.PID == 0 && pid != 0 {
		return Refused(op, fmt.Errorf("the running server (pid %d) is not managed by the keeper", pid))
	}
	if !ks.Alive {
		return nil
	}
	if o.Postmaster != 0 && ks.PID != 0 && ks.PID != o.Postmaster {
		return Refused(op, errReplaced)
	}
	if m.Hidden() != nil {
		o.OnShutDown = nil // the visible control file says nothing about this server
		if disk.Exists(fmt.Sprintf("/proc/%d/cwd/%s", ks.PID, StandbySignal)) && o.Mode != keeper.StopKill {
			o.Mode, o.Checkpoint = keeper.StopImmediate, false // a clean shutdown would overwrite that file
		}
	}
	s := &shutdown{m: m, o: o, mode: cmp.Or(o.Mode, keeper.StopFast), dir: m.Config().DataDir, silent: silentClients{postmaster: ks.PID}}
	if o.Checkpoint && ks.PID != 0 && !ks.Fencing {
		s.knownSenders = m.beforePlannedStop(ctx, o)
	} else if o.Restart && !ks.Fencing {
		for s.awaitsArchiver(ctx) && routines.Pause(ctx, activityPoll) {
		}
		if ctx.Err() != nil { // the archiver may still be at work
			return unknown(op, context.Cause(ctx))
		}
		if s.mode == keeper.StopImmediate {
			if ended, err := m.hurryStop(ctx, ks.PID); ended || err != nil {
				return err
			}
		}
	}
	if !o.Deadline.IsZero() {
		left := max(time.Until(o.Deadline), time.Second)
		s.o.Limit, s.o.ImmediateAfter = min(cmp.Or(o.Limit, left), left), min(cmp.Or(o.ImmediateAfter, left), left/2)
		s.o.KillAfter = min(cmp.Or(o.KillAfter, left), time.Second) // the postmaster itself would wait 5 s for a stuck process
	}
	for {
		if err := m.Keeper.Stop(ctx, s.mode); err != nil {
			return fromKeeper(op, err)
		}
		err := s.await(ctx)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return unknown(op, context.Cause(ctx))
		case !errors.Is(err, errEscalate):
			return fromKeeper(op, err)
		}
		next := keeper.StopKill
		if s.mode == keeper.StopFast && s.o.ImmediateAfter > 0 {
			next = keeper.StopImmediate
		}
		m.Log.Warn("the server doesn't stop in time", "mode", string(s.mode), "after", time.Since(s.began).Round(time.Millisecond),
			"without_progress", s.work.stalledFor().Round(time.Millisecond), "next", string(next))
		s.mode = next
	}
}

// beforePlannedStop does what can be done while the server still accepts clients. No failure in it prevents the stop.
func (m *Manager) beforePlannedStop(ctx context.Context, o StopOptions) knownSenders {
	if !o.Prepared {
		preparing, cancel := o.halfOfRest(ctx)
		defer cancel()
		if err := m.PrepareStop(preparing, o.CheckpointTimeout, o.OnProgress); err != nil {
			m.Log.Warn("the checkpoint before the stop failed", "err", err)
		}
	}
	if o.Restart {
		m.awaitLastArchived(ctx, o.ImmediateAfter) // the shutdown would wait for the same file, but without serving
	}
	ctx, cancel := o.halfOfRest(ctx)
	defer cancel()
	known := m.findSenders(ctx, o)
	if o.LastCall != nil {
		o.LastCall(ctx)
	}
	return known
}

// awaitLastArchived dismisses the archiver, and waits for the file that it is archiving.
func (m *Manager) awaitLastArchived(ctx context.Context, within time.Duration) {
	began := time.Now()
	for _, archiver := range dismissArchiver(pgproc.OfServer(m.Config().DataDir)) {
		for archiver.HasChildren() && time.Since(began) < within && routines.Pause(ctx, 10*time.Millisecond) {
		}
	}
}

// hurryStop stops a postmaster immediately, as an operator would, and reports whether the server is down within hurryWithin. The shutdown
// may be that of a pg_ctl restart. An order to the keeper would end its wait for that, and so empty the unlogged tables (S65).
func (m *Manager) hurryStop(ctx context.Context, pid int) (down bool, err error) {
	const op = "stop PostgreSQL"
	for began, signaled := time.Now(), false; time.Since(began) < hurryWithin; {
		switch ks, err := m.Keeper.Status(ctx); {
		case err != nil:
			return false, fromKeeper(op, err)
		case !ks.Alive || ks.Fencing:
			return !ks.Alive, nil
		case ks.PID == 0:
		case ks.PID != pid:
			return false, Refused(op, errReplaced)
		case !signaled:
			signaled = true
			_ = syscall.Kill(pid, syscall.SIGQUIT) // fine if it is gone
		}
		if err := routines.Wait(ctx, 10*time.Millisecond); err != nil {
			return false, unknown(op, err)
		}
	}
	return false, nil
}

// halfOfRest ends a context halfway to the Deadline, if there is one.
func (o StopOptions) halfOfRest(ctx context.Context) (context.Context, context.CancelFunc) {
	if o.Deadline.IsZero() {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, time.Until(o.Deadline)/2)
}

// dismissArchiver makes the archiver finish its file and begin no other. An immediate stop would kill
// archive_command instead, and could leave half a segment in the archive.
func dismissArchiver(all []pgproc.Process) []pgproc.Process {
	archivers := pgproc.OfKind(all, pgproc.KindArchiver)
	for _, p := range archivers {
		_ = syscall.Kill(p.PID, syscall.SIGTERM) // fine if it is gone
	}
	return archivers
}

// shutdown follows one stop through its modes.
type shutdown struct {
	m    *Manager
	o    StopOptions
	dir  string
	mode keeper.StopMode
	// began and work are those of the current mode.
	began time.Time
	work  *activity
	// checkpointed is when the shutdown checkpoint was seen, or zero.
	checkpointed time.Time
	knownSenders
	// ended are the walsenders that have been terminated.
	ended  []int
	silent silentClients
	// warned is set once the wait for the archiver has been logged.
	warned bool
}

// await waits until the whole server is down. It returns errEscalate when the next harsher mode is due.
func (s *shutdown) await(ctx context.Context) error {
	s.began, s.work = time.Now(), newActivity(s.dir)
	defer s.m.Gauge.Begin("")()
	down := make(chan error, 1)
	waiting, stop := context.WithCancel(ctx)
	var waiter sync.WaitGroup
	defer waiter.Wait()
	defer stop()
	waiter.Go(func() { down <- s.m.Keeper.WaitDown(waiting) })
	review, control := time.NewTicker(activityPoll), time.NewTicker(controlPoll)
	defer review.Stop()
	defer control.Stop()
	var seen FileID
	for {
		if s.o.OnShutDown == nil {
			control.Stop()
		}
		select {
		case err := <-down:
			s.reportShutDown(ctx)
			return err
		case <-control.C:
			// This misses a second write within one clock tick. Such a write is seen when the server is down.
			if id, err := FileIDOf(s.dir + "/global/pg_control"); err == nil && id != seen {
				seen = id
				s.reportShutDown(ctx)
			}
		case <-review.C:
			if s.overdue(ctx) {
				return errEscalate
			}
		}
	}
}

// reportShutDown calls OnShutDown once, when the control file says "shut down".
func (s *shutdown) reportShutDown(ctx context.Context) {
	if s.o.OnShutDown == nil {
		return
	}
	end, idle, err := s.m.ShutdownLSN(ctx)
	if err != nil {
		return // not shut down yet, or not cleanly
	}
	report := s.o.OnShutDown
	s.o.OnShutDown, s.checkpointed = nil, time.Now()
	report(end, idle)
}

// overdue checks the server's processes, and reports whether the current mode has timed out.
func (s *shutdown) overdue(ctx context.Context) bool {
	took := time.Since(s.began)
	switch s.mode {
	case keeper.StopFast:
		timedOut := s.stalls() || s.o.Limit > 0 && took >= s.o.Limit
		return timedOut && (s.o.Urgent || !s.awaitsArchiver(ctx))
	case keeper.StopImmediate:
		s.silent.end(s.m.Log, pgproc.OfServer(s.dir))
		return s.o.KillAfter > 0 && took >= s.o.KillAfter
	default:
		// Twice, because a reading of /proc can miss a process that is forked meanwhile.
		if s.o.OnKilled != nil && took >= killGrace && allKilled(s.dir) && allKilled(s.dir) {
			s.o.OnKilled()
			s.o.OnKilled = nil
		}
		return false
	}
}

// allKilled reports whether processes of the data directory are left, and all of them have been killed.
func allKilled(dataDir string) bool {
	left := serverPIDs(dataDir)
	return len(left) > 0 && !slices.ContainsFunc(left, func(pid int) bool { return !pgproc.Process{PID: pid}.Killed() })
}

// stalls reports whether a fast stop has made no progress for too long. It first removes those obstacles whose removal
// keeps the shutdown clean.
func (s *shutdown) stalls() bool {
	all := pgproc.OfServer(s.dir)
	senders := pgproc.OfKind(all, pgproc.KindWALSender)
	s.insist(senders)
	s.silent.end(s.m.Log, all)
	if s.work.Note(s.workers(all)) {
		s.m.Gauge.show("shutdown", s.work.Written)
		if s.o.OnProgress != nil {
			s.o.OnProgress()
		}
	}
	since := time.Since(s.checkpointed)
	if !s.checkpointed.IsZero() {
		if since >= archiverGrace {
			dismissArchiver(all)
		}
		if s.o.Restart && (since >= archiverGrace || min(since, s.work.stalledFor()) >= restartGrace) {
			s.endSenders(senders)
		}
	}
	if time.Since(s.began) >= restartGrace {
		s.endSenders(slices.DeleteFunc(slices.Clone(senders), func(p pgproc.Process) bool { return !s.dispensable(p) }))
	}
	timeout := cmp.Or(s.o.ImmediateAfter, s.o.KillAfter)
	if timeout == 0 || s.work.stalledFor() < timeout {
		return false
	}
	if s.checkpointed.IsZero() { // after the checkpoint, even a walsender that has sent everything may block the stop
		senders = slices.DeleteFunc(senders, s.streamsFreely)
	}
	if !s.endSenders(senders) {
		return true
	}
	s.work.Moved = time.Now()
	return false
}

// awaitsArchiver reports whether the server has shut down cleanly, and its archiver is still at work. It lets that one begin no
// other file.
func (s *shutdown) awaitsArchiver(ctx context.Context) bool {
	if control, err := s.m.Control(ctx); err != nil || !control.Clean() {
		return false
	}
	archivers := dismissArchiver(pgproc.OfServer(s.dir))
	if len(archivers) > 0 && !s.warned {
		s.warned = true
		s.m.Log.Warn("the shutdown waits for archive_command; if that hangs, end it, and delete its partial file from the archive",
			"command", fmt.Sprintf("kill -- -%d", archivers[0].PID))
	}
	return len(archivers) > 0
}

// workers returns the processes whose I/O counts as progress. The purpose of an unplanned stop is to end client
// sessions, so nothing counts while one is left. The archiver's doesn't, because a command that retries forever
// looks busy too. Nor does that of a logical walsender, which rereads the same page while it waits for its client to confirm.
// No logical walsender is left after the shutdown checkpoint.
func (s *shutdown) workers(all []pgproc.Process) []pgproc.Process {
	clients := pgproc.OfKind(all, pgproc.KindClient)
	if len(clients) > 0 && !s.o.Checkpoint {
		return nil
	}
	senders := slices.DeleteFunc(pgproc.OfKind(all,
		pgproc.KindWALSender), func(p pgproc.Process) bool { return s.checkpointed.IsZero() && !s.physical(p) })
	return slices.Concat(clients, pgproc.OfKind(all, pgproc.KindCheckpointer), pgproc.OfKind(all, pgproc.KindStartup), senders)
}

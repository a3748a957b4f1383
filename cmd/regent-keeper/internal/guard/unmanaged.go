package guard

import (
	"context"
	"time"

	"github.com/pgregent/regent/cmd/regent-keeper/internal/proc"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// unmanaged describes the PostgreSQL processes that run in the data directory while the keeper guards no server. They
// are either a server that was started without this keeper, or backends that survived when a keeper and its postmaster
// were killed together (safety rule S1).
type unmanaged struct {
	// postmaster is a process that has children in the data directory, and so can be adopted. It is 0 if there is none.
	postmaster int
	// alone are the processes with neither parent nor child in the data directory. Each is an orphaned backend, or a
	// postmaster that has not forked yet.
	alone []proc.Process
	// scanErr is set if the processes could not be listed. Anything may be running then.
	scanErr error
}

func (s unmanaged) pids() []int {
	var pids []int
	for _, p := range s.alone {
		pids = append(pids, p.PID)
	}
	return pids
}

func (s unmanaged) any() bool { return s.postmaster != 0 || len(s.alone) > 0 || s.scanErr != nil }

// findUnmanaged scans for unmanaged processes. It never blocks (see proc.List).
//
// Every process of a server is a session leader. A process that is not, and has neither parent nor child in the data
// directory, is PostgreSQL in single-user mode. It is ignored: it serves no clients, and its own lock file keeps
// servers from starting.
func findUnmanaged(dir string) unmanaged {
	procs, err := proc.List()
	if err != nil {
		return unmanaged{scanErr: err}
	}
	inDir := map[int]bool{}
	for _, p := range procs {
		inDir[p.PID] = p.RunsIn(dir)
	}
	parents := map[int]bool{}
	for _, p := range procs {
		if inDir[p.PID] && inDir[p.Parent] {
			parents[p.Parent] = true
		}
	}
	var s unmanaged
	for _, p := range procs {
		switch {
		case !inDir[p.PID] || inDir[p.Parent]:
		case parents[p.PID]:
			s.postmaster = p.PID
		case p.Session == p.PID:
			s.alone = append(s.alone, p)
		}
	}
	return s
}

// scanUnmanaged finds unmanaged processes if the keeper guards no server, and wakes the killer to check them. Called
// without mu.
func (g *guard) scanUnmanaged() unmanaged {
	if g.hasServer() {
		return unmanaged{}
	}
	s := findUnmanaged(g.dataDir)
	if s.any() {
		g.wakeKiller()
	}
	return s
}

// addUnmanaged adds the unmanaged processes to a status. Called with mu held.
func (g *guard) addUnmanaged(st *keeper.Status, s unmanaged) {
	if g.phase == down && s.any() {
		st.Alive, st.Foreign = true, s.postmaster
	}
}

// clearOrphans starts killing orphaned backends, and reports whether another pass is needed. They cannot be adopted: no postmaster
// can shut them down, and only the keeper would ever fence them. A server that has a postmaster is left for adoption (S5).
// Called by the killer, which must not wake itself: it would scan without a pause.
func (g *guard) clearOrphans(ctx context.Context) bool {
	if g.hasServer() {
		return false
	}
	s := findUnmanaged(g.dataDir)
	if s.scanErr != nil {
		g.log.Error("scan for processes in the data directory", "err", s.scanErr)
	}
	if s.postmaster != 0 || len(s.alone) == 0 {
		return s.scanErr != nil
	}
	var pids []int
	for _, p := range s.alone {
		// A process without a title is a postmaster that is just starting, or a backend that was just forked. The next scan
		// will tell which.
		if name, ok := g.titleWithin(ctx, p.PID, time.Second); !ok || hasTitle(name) {
			pids = append(pids, p.PID)
		}
	}
	if len(pids) == 0 {
		return true
	}
	postmaster, _ := within(ctx, g, 100*time.Millisecond, func() int {
		file, _ := readPIDFile(g.dataDir)
		return file.pid // 0 if it isn't known
	})
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.phase != down || g.closed {
		return false
	}
	g.log.Warn("killing PostgreSQL processes that have no postmaster", "pids", pids, "postmaster", postmaster)
	g.phase, g.orphaned = ending, true
	g.exit = keeper.Exit{PID: postmaster, At: mono.Now(), Code: -1}
	g.emit(keeper.Event{Kind: keeper.PostmasterExited, At: g.exit.At, Exit: new(g.exit), Note: "found without a postmaster"})
	return true
}

// formerServerMayRun reports whether a server that an earlier keeper guarded may still be running. That is not so if this keeper
// started the current server, because nothing was running then. An adopted server is accounted for once it has a grant
// or a waiver.
func (g *guard) formerServerMayRun() bool {
	s := g.scanUnmanaged()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.phase == down {
		return s.any()
	}
	return g.orphaned || g.pidfd >= 0 && g.armed == nil && g.waived == nil
}

// titleWithin is title with a timeout. It returns false if the title cannot be read in time.
func (g *guard) titleWithin(ctx context.Context, pid int, limit time.Duration) (string, bool) {
	return within(ctx, g, limit, func() string { return proc.Title(pid) })
}

// within runs a read that may hang, of a process's memory or a disk, on behalf of the killer, which must not hang. When
// the killer exits, it waits for such reads, however long they take.
func within[T any](ctx context.Context, g *guard, limit time.Duration, read func() T) (found T, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	answer := make(chan T, 1)
	g.reads.Go(func() { answer <- read() })
	select {
	case found = <-answer:
		return found, true
	case <-ctx.Done():
		return found, false
	}
}

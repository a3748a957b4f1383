package sandbox

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/pgmgr/pgproc"
)

// Part selects the processes of a node that a fault applies to.
type Part string

// The parts.
const (
	Agent      Part = "agent"
	Keeper     Part = "keeper"
	Postmaster Part = "postmaster"
	Whole      Part = "node"
)

// Frozen is a set of stopped processes.
type Frozen struct{ pids []int }

// freezeTimeout limits how long processes may take to stop after SIGSTOP.
const freezeTimeout = 5 * time.Second

// Freeze sends SIGSTOP to a part of the node and returns when all its processes have stopped. A wholly frozen node is
// like a suspended host, except that the kernel still accepts connections for it. The processes stay frozen until Thaw,
// and Close kills frozen processes too.
//
// Freeze never uses the cgroup freezer. That needs a delegated cgroup, which tests seldom have. It also thaws all
// processes at once, whereas Thaw chooses the worst order.
func (n *Node) Freeze(part Part) (*Frozen, error) {
	f := &Frozen{}
	ctx, cancel := context.WithTimeout(context.Background(), freezeTimeout)
	defer cancel()
	for {
		moving := 0
		pids := n.Find(part)
		if len(pids) == 0 && part != Whole {
			return nil, fmt.Errorf("freeze the %s of %s: it isn't running", part, n.name)
		}
		// PostgreSQL may fork a backend just before it is stopped, so repeat until no process runs.
		for _, pid := range pids {
			if standsStill(pid) {
				continue
			}
			moving++
			if err := unix.Kill(pid, unix.SIGSTOP); err == nil && !slices.Contains(f.pids, pid) {
				f.pids = append(f.pids, pid)
			}
		}
		if moving == 0 {
			f.order()
			return f, nil
		}
		if !pause(ctx, time.Millisecond) {
			f.Thaw()
			return nil, fmt.Errorf("freeze the %s of %s: %w", part, n.name, context.Cause(ctx))
		}
	}
}

// order sorts the processes for Thaw: PostgreSQL first and the agent last. That gives a primary whose lease has expired
// the best chance to accept a write.
func (f *Frozen) order() {
	rank := map[int]int{}
	for _, pid := range f.pids {
		p, _ := readProcess(pid)
		switch filepath.Base(p.exe) {
		case "regent":
			rank[pid] = 2
		case "regent-keeper":
			rank[pid] = 1
		}
	}
	slices.SortStableFunc(f.pids, func(a, b int) int { return rank[a] - rank[b] })
}

// Thaw resumes the processes in quick succession.
func (f *Frozen) Thaw() {
	for _, pid := range f.pids {
		_ = unix.Kill(pid, unix.SIGCONT) // it may have been killed meanwhile
	}
}

// standsStill reports whether a process is stopped or gone.
func standsStill(pid int) bool {
	return strings.Contains("TtZX", pgproc.StatOf(pid).State) // the state of a process that is gone is empty
}

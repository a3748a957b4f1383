package pgtest

import (
	"context"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// endTimeout bounds how long killed processes may take to disappear.
const endTimeout = 15 * time.Second

// KillIn ends every process whose working directory is dir or below it, and returns when none is left.
func KillIn(t testing.TB, dir string) {
	t.Helper()
	if err := killUntilGone(func() []int { return ProcessesIn(dir) }); err != nil {
		t.Errorf("end the processes in %s: %v", dir, err)
	}
}

// ProcessesIn lists the processes whose working directory is dir or below it.
func ProcessesIn(dir string) []int { return procs.In(dir) }

func killUntilGone(list func() []int) error {
	ctx, cancel := context.WithTimeout(context.Background(), endTimeout)
	defer cancel()
	return procs.End(ctx, list)
}

// waitGone waits until list is empty, at most for limit. It polls every few milliseconds, because there is no single
// descriptor to wait on for a changing set.
func waitGone(list func() []int, limit time.Duration) {
	deadline := time.After(limit)
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for len(list()) > 0 {
		select {
		case <-deadline:
			return
		case <-tick.C:
		}
	}
}

// descendants lists the living children of this process, their children, and so
// on, and reaps those of its own that have ended.
func descendants() []int {
	procs.ReapEnded()
	parents := map[int]int{}
	for _, pid := range procs.All() {
		if stat := pgproc.StatOf(pid); stat.State != "Z" {
			parents[pid] = stat.PPID
		}
	}
	self := os.Getpid()
	var found []int
	for pid := range parents {
		for p := parents[pid]; p > 1; p = parents[p] {
			if p == self {
				found = append(found, pid)
				break
			}
		}
	}
	slices.Sort(found)
	return found
}

package testbed

import (
	"fmt"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/pgmgr/pgproc"
)

// clockTick is the unit of processor times in /proc, which Linux fixes for user space.
const clockTick = 10 * time.Millisecond

// ProcessUsage returns a process's resident memory in MiB, the anonymous part of it, and its CPU time. The anonymous
// part excludes file pages, which the kernel may drop at any time.
func ProcessUsage(pid int) (rss, anonymous float64, cpu time.Duration, err error) {
	status, err := pgproc.Get(pid, procfs.Proc.NewStatus)
	if err != nil {
		return 0, 0, 0, fmt.Errorf("look at what process %d uses: %w", pid, err)
	}
	cpu, err = ownCPU(pid)
	return float64(status.VmRSS) / (1 << 20), float64(status.RssAnon) / (1 << 20), cpu, err
}

// FamilyCPU returns the CPU time of processes and of their children that have ended. A process that is gone counts with
// its parent.
func FamilyCPU(pids []int) (sum time.Duration) {
	for _, pid := range pids {
		own, _ := ownCPU(pid)
		stat := pgproc.StatOf(pid)
		sum += own + time.Duration(stat.CUTime+stat.CSTime)*clockTick
	}
	return sum
}

// ownCPU reads a process's CPU clock, as clock_getcpuclockid(3) names it. The ticks in /proc are too coarse for an idle process.
func ownCPU(pid int) (time.Duration, error) {
	const scheduler = 2
	var t unix.Timespec
	if err := unix.ClockGettime(^int32(pid)<<3|scheduler, &t); err != nil {
		return 0, fmt.Errorf("look at what process %d uses: %w", pid, err)
	}
	return time.Duration(t.Nano()), nil
}

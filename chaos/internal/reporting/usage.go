package reporting

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// clockTick is the unit of processor times in /proc, which Linux fixes for user space.
const clockTick = 10 * time.Millisecond

// ProcessUsage returns a process's resident memory in MiB, the anonymous part of it, and its CPU time. The anonymous
// part excludes file pages, which the kernel may drop at any time.
func ProcessUsage(pid int) (rss, anonymous float64, cpu time.Duration, err error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, 0, 0, fmt.Errorf("look at what process %d uses: %w", pid, err)
	}
	for line := range strings.SplitSeq(string(status), "\n") {
		name, kb, _ := strings.Cut(line, ":")
		of := map[string]*float64{"VmRSS": &rss, "RssAnon": &anonymous}[name]
		if of == nil {
			continue
		}
		value, err := strconv.ParseFloat(strings.TrimSpace(strings.TrimSuffix(kb, "kB")), 64)
		if err != nil {
			return 0, 0, 0, fmt.Errorf("look at what process %d uses: %w", pid, err)
		}
		*of = value / 1024
	}
	cpu, err = ownCPU(pid)
	return rss, anonymous, cpu, err
}

// FamilyCPU returns the CPU time of processes and of their children that have ended. A process that is gone counts with
// its parent.
func FamilyCPU(pids []int) (sum time.Duration) {
	for _, pid := range pids {
		own, _ := ownCPU(pid)
		sum += own + childrenCPU(pid)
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

// childrenCPU returns the user and system time of the children that have ended, or 0 if the process is gone.
func childrenCPU(pid int) (cpu time.Duration) {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	// The name in parentheses may hold anything; these times are the 14th and 15th field after it.
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if len(fields) < 15 {
		return 0
	}
	for _, field := range fields[13:15] {
		ticks, _ := strconv.ParseInt(field, 10, 64)
		cpu += time.Duration(ticks) * clockTick
	}
	return cpu
}

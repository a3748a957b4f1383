package reporting

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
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
	cpu, err = cpuOf(pid, 2)
	return rss, anonymous, cpu, err
}

// FamilyCPU returns the CPU time of processes and of their children that have ended. A process that is gone counts with
// its parent.
func FamilyCPU(pids []int) (sum time.Duration) {
	for _, pid := range pids {
		cpu, _ := cpuOf(pid, 4)
		sum += cpu
	}
	return sum
}

// cpuOf adds up the first n of: user time, system time, and the same two of the children.
func cpuOf(pid, n int) (cpu time.Duration, err error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, fmt.Errorf("look at what process %d uses: %w", pid, err)
	}
	// The name in parentheses may hold anything; the times begin with the 12th field after it.
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if len(fields) < 11+n {
		return 0, fmt.Errorf("look at what process %d uses: /proc has %d fields", pid, len(fields))
	}
	for _, field := range fields[11 : 11+n] {
		ticks, err := strconv.ParseInt(field, 10, 64)
		if err != nil {
			return 0, fmt.Errorf("look at what process %d uses: %w", pid, err)
		}
		cpu += time.Duration(ticks) * clockTick
	}
	return cpu, nil
}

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
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, 0, 0, fmt.Errorf("look at what process %d uses: %w", pid, err)
	}
	// The name in parentheses may hold anything; user and system time are the 12th and 13th
	// fields after it.
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if len(fields) < 13 {
		return 0, 0, 0, fmt.Errorf("look at what process %d uses: /proc has %d fields", pid, len(fields))
	}
	for _, field := range fields[11:13] {
		ticks, err := strconv.ParseInt(field, 10, 64)
		if err != nil {
			return 0, 0, 0, fmt.Errorf("look at what process %d uses: %w", pid, err)
		}
		cpu += time.Duration(ticks) * clockTick
	}
	return rss, anonymous, cpu, nil
}

package reporting

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// Machine describes the host on which something was measured.
type Machine struct {
	CPU      string `json:"cpu"`
	Cores    int    `json:"cores"`
	MemoryMB int    `json:"memory_mb"`
	Kernel   string `json:"kernel"`
	Postgres string `json:"postgres"`
	Go       string `json:"go"`
	Regent   string `json:"regent"`
	Load     string `json:"load_average"`
	Date     string `json:"date"`
}

// String says where and when something was measured.
func (m Machine) String() string {
	load, _, _ := strings.Cut(m.Load, " ")
	version, _, _ := strings.Cut(strings.TrimPrefix(m.Postgres, "postgres (PostgreSQL) "), " ")
	return fmt.Sprintf("Measured on %s with Regent %s and PostgreSQL %s, on one host: %s, %d cores, %.0f GB.\n"+
		"The load average before the run was %s.", m.Date, m.Regent, version, m.CPU, m.Cores, float64(m.MemoryMB)/1024, load)
}

// LoadAverage returns this host's one-minute load average, or zero if it can't be read.
func LoadAverage() float64 {
	load, _ := strconv.ParseFloat(firstFields("/proc/loadavg", 1), 64)
	return load
}

// ThisMachine describes this host. Call it before the run, so that the load is that of other work. What can't be read is left empty.
func ThisMachine(postgres, regent string) Machine {
	m := Machine{Cores: runtime.NumCPU(), Go: runtime.Version(), Postgres: postgres, Regent: regent, Date: time.Now().UTC().
		Format(time.DateOnly)}
	m.CPU = procValue("/proc/cpuinfo", "model name")
	if kb, err := strconv.Atoi(strings.TrimSuffix(procValue("/proc/meminfo", "MemTotal"), " kB")); err == nil {
		m.MemoryMB = kb / 1024
	}
	m.Kernel = firstFields("/proc/sys/kernel/osrelease", 1)
	m.Load = firstFields("/proc/loadavg", 3)
	return m
}

func procValue(file, key string) string {
	content, err := os.ReadFile(file)
	if err != nil {
		return ""
	}
	for line := range strings.SplitSeq(string(content), "\n") {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == key {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

func firstFields(file string, n int) string {
	content, err := os.ReadFile(file)
	if err != nil {
		return ""
	}
	fields := strings.Fields(string(content))
	return strings.Join(fields[:min(n, len(fields))], " ")
}

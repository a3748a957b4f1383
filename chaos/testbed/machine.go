package testbed

import (
	"fmt"
	"runtime"
	"strings"
	"time"

	"github.com/prometheus/procfs"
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

// proc is Linux's /proc. Without it, each read fails.
var proc, _ = procfs.NewDefaultFS()

// LoadAverage returns this host's one-minute load average, or zero if it can't be read.
func LoadAverage() float64 {
	load, err := proc.LoadAvg()
	if err != nil {
		return 0
	}
	return load.Load1
}

// ThisMachine describes this host. Call it before the run, so that the load is that of other work. What can't be read is left empty.
func ThisMachine(postgres, regent string) Machine {
	m := Machine{Cores: runtime.NumCPU(), Go: runtime.Version(), Postgres: postgres, Regent: regent, Date: time.Now().UTC().
		Format(time.DateOnly)}
	if cpus, _ := proc.CPUInfo(); len(cpus) > 0 {
		m.CPU = cpus[0].ModelName
	}
	if memory, _ := proc.Meminfo(); memory.MemTotal != nil {
		m.MemoryMB = int(*memory.MemTotal / 1024)
	}
	kernel, _ := proc.SysctlStrings("kernel.osrelease")
	m.Kernel = strings.Join(kernel, " ")
	if load, err := proc.LoadAvg(); err == nil {
		m.Load = fmt.Sprintf("%.2f %.2f %.2f", load.Load1, load.Load5, load.Load15)
	}
	return m
}

// Package chaos breaks clusters on purpose and checks what happens. It looks at the product from outside: processes, SQL,
// HTTP and journals. Nothing in the product imports it.
//
//	arena   a cluster with its store, and the clients that load and watch it
//	live    every fault, as a verb of a script; plays scripts: the failure table, and storms of overlapping faults
//	soak    plays one random fault at a time, for hours, and samples what the agents use
//	bench   plays faults repeatedly and reports how long writes stop, also for Patroni
//	walk    plays every sensible sequence of an operator's steps
//	judge   decides from what the clients saw whether a guarantee was broken
//
// This package has what their reports share.
package chaos

import (
	"io"
	"time"

	"github.com/pgregent/regent/chaos/internal/reporting"
)

// ErrViolation is wrapped by the error of a run that saw a guarantee broken or a budget exceeded. The cluster's directory
// is kept then.
var ErrViolation = reporting.ErrViolation

// Machine describes the host on which something was measured.
type Machine = reporting.Machine

// ThisMachine describes this host. Call it before the run, so that the load is that of other work.
func ThisMachine(postgres, regent string) Machine { return reporting.ThisMachine(postgres, regent) }

// LoadAverage returns this host's one-minute load average, or zero if it can't be read.
func LoadAverage() float64 { return reporting.LoadAverage() }

// ProcessUsage returns a process's resident and anonymous memory in MiB, and its CPU time.
func ProcessUsage(pid int) (rss, anonymous float64, cpu time.Duration, err error) {
	return reporting.ProcessUsage(pid)
}

// Printf writes a report or progress, and drops errors.
func Printf(w io.Writer, format string, args ...any) { reporting.Printf(w, format, args...) }

// Seconds formats a duration for a table.
func Seconds(d time.Duration) string { return reporting.Seconds(d) }

// Quantity formats a value with its unit.
func Quantity(v float64, unit string) string { return reporting.Quantity(v, unit) }

package pgmgr

import (
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/pgmgr/pgproc"
)

// Standstill describes a postmaster that is blocked. It accepts no connections, although its existing sessions
// continue. If two values are equal, the process has not run between them. The zero value means that it is not blocked.
type Standstill struct {
	// Why completes a sentence that begins with "the postmaster".
	Why  string
	PID  int
	Naps int // its voluntary context switches
}

// standstillOf asks the kernel whether a postmaster is blocked. A test connection would cost a process and a log line,
// and would also fail if the server is only full or busy. Waiting for a CPU or for clients does not count as blocked.
// Nor does a process about which the kernel reports nothing.
func standstillOf(pid int) Standstill {
	p := pgproc.Process{PID: pid}
	status, waitsIn := p.Read("status"), p.Read("wchan")
	s := Standstill{PID: pid, Naps: Atoi(pgproc.Field(status, "voluntary_ctxt_switches"))}
	switch state := pgproc.Field(status, "State"); {
	case state == "T", state == "t", strings.Contains(waitsIn, "freezer"):
		s.Why = "is stopped by a signal, a debugger or a freezer"
	case state == "D":
		s.Why = "waits for a disk or for memory"
	case strings.Contains(waitsIn, "pipe_write"):
		s.Why = "waits for the reader of its log"
	default:
		return Standstill{}
	}
	return s
}

// StandstillHangs is how long the postmaster may be blocked before the server counts as hung, even if the agent's
// existing session still answers.
const StandstillHangs = 10 * time.Second

// standstills is the one clock for how long a standstill has lasted.
type standstills struct {
	Mu    sync.Mutex
	last  Standstill
	Since time.Time
}

// Standstill is standstillOf, together with how long ago any caller first saw that standstill.
func (m *Manager) Standstill(pid int) (Standstill, time.Duration) {
	s := &m.Standstills
	s.Mu.Lock()
	defer s.Mu.Unlock()
	if now := standstillOf(pid); now != s.last || now.Why == "" {
		s.last, s.Since = now, time.Now()
		return now, 0
	}
	return s.last, time.Since(s.Since)
}

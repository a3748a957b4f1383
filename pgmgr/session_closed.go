package pgmgr

import (
	"context"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// Each login that a starting or stopping server refuses is a FATAL line in its log, so the agent reads the status in
// postmaster.pid instead. That status is only a hint: a postmaster that cannot write the file goes on all the same.

// trustStatusFor is how long the status is believed without a login.
const trustStatusFor = 10 * time.Second

// closedByStatus returns the answer that a login would get from this host's server while it starts or shuts down, or else nil.
func closedByStatus(ctx context.Context, c Config) *pgconn.PgError {
	pid, status := postmasterStatus(c.DataDir)
	doing := map[string]string{"starting": "starting up", "stopping": "shutting down"}[status]
	if doing == "" {
		return nil
	}
	if pgproc.Cwd(pid) != disk.RealPath(c.DataDir) {
		return nil // a postmaster that is gone has left the file
	}
	if openDespiteStatus(ctx, c) {
		return nil
	}
	return &pgconn.PgError{Severity: "FATAL", Code: CodeCannotConnectNow, Message: "the database system is " + doing}
}

// statusChecks has a statusCheck for each data directory.
var statusChecks sync.Map

// statusOf is one status of one postmaster. Its pid alone may be reused.
type statusOf struct {
	pid    int
	began  uint64
	status string
}

// statusCheck is what logins have shown of the latest status.
type statusCheck struct {
	mu    sync.Mutex
	of    statusOf
	next  time.Time
	wrong bool
}

// openDespiteStatus is called while postmaster.pid says that the server accepts no connections. It reports whether a login has
// shown otherwise, and tries one every trustStatusFor.
func openDespiteStatus(ctx context.Context, c Config) bool {
	pid, status := postmasterStatus(c.DataDir)
	now := statusOf{pid, pgproc.StatOf(pid).Starttime, status}
	known, _ := statusChecks.LoadOrStore(c.DataDir, new(statusCheck))
	check := known.(*statusCheck)
	if wrong, due := check.see(now); !due {
		return wrong
	}
	conn, err := LocalTarget(c, AppMonitor).Connect(ctx)
	HangUp(conn)
	code := SQLCode(err)
	open := err == nil || code != "" && code != CodeCannotConnectNow // any other refusal comes after that one
	check.mu.Lock()
	defer check.mu.Unlock()
	if check.of == now && open {
		check.wrong = true
	}
	return open
}

// see notes the current status. If a login is due, it is the caller's turn.
func (s *statusCheck) see(now statusOf) (wrong, due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.of != now:
		s.of, s.wrong = now, false
	case s.wrong || time.Now().Before(s.next):
		return s.wrong, false
	default:
		due = true
	}
	s.next = time.Now().Add(trustStatusFor)
	return false, due
}

package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// A server can answer on the agent's existing session and still be useless to clients, because a volume hangs or no new
// session can be opened. The probes in this file detect that. They need no table, and write no WAL.

// Admission is the result of an attempt to open a new session. The zero value means that nothing is wrong with the
// server: it accepted the agent, or refused it for a reason that concerns only the agent.
type Admission struct {
	// Fault is why the server accepts no new session, if the cause is in the server.
	Fault string
	// Closed is true if the fault is that the server is starting or shutting down.
	Closed bool
	// Writing is true if, despite the fault, the server is a primary whose sessions still write WAL.
	Writing bool
	// Blocked is what holds up the login, if that is a lock or concerns only the agent's database. That is no fault.
	Blocked string
	// Full is true if max_connections was used up for ordinary roles at the last observation, or is for the agent now.
	Full bool
}

// ProbeSession opens a new session. Only ctx limits the wait: a busy server may take long, and still work. The wait
// ends early if the server shows another sign of work.
func (m *Manager) ProbeSession(ctx context.Context) Admission {
	if refusal := closedByStatus(ctx, m.Config()); refusal != nil {
		return Admission{Fault: refusal.Message, Closed: true}
	}
	s := LocalTarget(m.Config(), AppMonitor)
	if m.noTLS.Load() && cmp.Or(s.As.SSLMode, "prefer") == "prefer" {
		s.As.SSLMode = "disable" // pgconn would ask for TLS on a connection of its own, which costs the server a second process
	}
	cfg, err := s.pgConfig()
	if err != nil {
		m.Monitor.noteLogin(err)
		return Admission{}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan Admission, 1)
	go func() { done <- m.admission(ctx, s, cfg) }()
	wait := recentWAL - secondOpinionWithin
	if end, limited := ctx.Deadline(); limited {
		wait = min(wait, time.Until(end)/10)
	}
	for {
		a, ended := Admission{Fault: noAnswer}, false
		select {
		case a = <-done:
			ended = true
		case <-time.After(wait):
		}
		// A postmaster that is stopped or shuts down admits nobody, whatever the remaining sessions do.
		if a.Fault != "" && !a.Closed && ctx.Err() == nil && standstillOf(m.ForeignPostmaster()).Why == "" {
			if why := m.loginsBlocked(ctx); why != "" {
				return Admission{Blocked: a.Fault + "; " + why}
			}
			a.Writing = m.writesWAL()
		}
		if ended || a.Writing {
			return a
		}
	}
}

// TryLogin logs in as an operation would. It returns why the login is wrong, or "" if it is not known to be.
func (m *Manager) TryLogin(ctx context.Context) string {
	conn, err := m.Connect(ctx)
	HangUp(conn)
	m.Monitor.noteLogin(err)
	return m.Monitor.LoginFails()
}

const noAnswer = "a login gets no answer"

func (m *Manager) admission(ctx context.Context, s Target, cfg *pgconn.Config) Admission {
	conn, err := s.logIn(ctx, cfg)
	if WrongLogin(err) {
		m.TryLogin(ctx) // this probe lacks the fallbacks of a real login
	}
	if err == nil {
		m.Monitor.noteLogin(nil)
		HangUp(conn)
		return Admission{Full: m.usedUp.Load()} // a query on a new session would cost more than the login
	}
	var answer *pgconn.PgError
	switch {
	case ctx.Err() != nil:
		return Admission{Fault: noAnswer}
	case !errors.As(err, &answer):
		if words := refusalBeforeFork(ctx, cfg); words != "" {
			return Admission{Fault: words}
		}
		return Admission{}
	case answer.Code == CodeTooManyConnections:
		return Admission{Full: true}
	case answer.Code == CodeCannotConnectNow:
		return Admission{Fault: answer.Message, Closed: true}
	}
	switch answer.Code[:min(2, len(answer.Code))] {
	case "53", "58", "XX": // insufficient resources, system error, internal error
		return Admission{Fault: answer.Message}
	default:
		return Admission{}
	}
}

// refusalBeforeFork returns the error of a postmaster that cannot fork a backend, or "" if it can. The postmaster sends
// that error in an old protocol format, which pgconn does not read.
func refusalBeforeFork(ctx context.Context, cfg *pgconn.Config) string {
	network, address := pgconn.NetworkAddress(cfg.Host, cfg.Port)
	conn, err := (&net.Dialer{}).DialContext(ctx, network, address)
	if err != nil {
		return ""
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(time.Second)) // a backend says nothing until it is asked
	said, _ := io.ReadAll(io.LimitReader(conn, 512))
	if words, isError := strings.CutPrefix(string(said), "E"); isError {
		return strings.TrimRight(words, "\x00\n")
	}
	return ""
}

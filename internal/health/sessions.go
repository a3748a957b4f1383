package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// Sessions is what is wrong with the sessions of a member's server. Anybody may read a report, so it has no statement.
type Sessions struct {
	Queue *Queue `json:"queue,omitempty"`
	// Old has held vacuum back for hours.
	Old *Session `json:"old,omitempty"`
	// Connections is nil unless they are near their limit.
	Connections *Connections `json:"connections,omitempty"`
	// Unread is set if the agent has failed to read the sessions for a while.
	Unread bool `json:"unread,omitempty"`
}

// Seconds is a length of time, as PostgreSQL measures it.
type Seconds float64

// Duration converts it.
func (s Seconds) Duration() time.Duration { return time.Duration(float64(s) * float64(time.Second)) }

func (s Seconds) String() string {
	if s < 1 {
		return s.Duration().Round(time.Millisecond).String()
	}
	return s.Duration().Truncate(time.Second).String()
}

// Session is a process of PostgreSQL, or a prepared transaction.
type Session struct {
	PID int `json:"pid,omitempty"`
	// Prepared is the ID of a prepared transaction, which has no process.
	Prepared string `json:"prepared,omitempty"`
	// Kind is backend_type, and empty for a client.
	Kind        string `json:"kind,omitempty"`
	Role        string `json:"role,omitempty"`
	Application string `json:"application,omitempty"`
	State       string `json:"state,omitempty"`
	// Wait is the wait event, after its type and a colon.
	Wait string `json:"wait,omitempty"`
	// Open is the age of its transaction.
	Open Seconds `json:"transaction_seconds,omitempty"`
}

// Name says whose session it is.
func (s Session) Name() string {
	switch {
	case s.Prepared != "":
		return fmt.Sprintf("the prepared transaction %s (role %q)", s.Prepared, s.Role)
	case s.Kind == "startup":
		return "the replay of a transaction that is open on the primary"
	case s.Kind != "":
		return fmt.Sprintf("process %d (%s)", s.PID, s.Kind)
	default:
		return fmt.Sprintf("process %d (role %q, application %q)", s.PID, s.Role, s.Application)
	}
}

// Commits reports whether it has committed, and waits for a standby. Ending it then would skip that standby.
func (s Session) Commits() bool { return s.Wait == "IPC:SyncRep" }

// String says whose session it is, and what it does.
func (s Session) String() string {
	switch {
	case s.Commits():
		return s.Name() + ", whose commit waits for a synchronous standby"
	case s.Open == 0:
		return s.Name()
	case s.Prepared != "":
		return fmt.Sprintf("%s, which was prepared %s ago", s.Name(), s.Open)
	case s.State == "active":
		return fmt.Sprintf("%s, which is busy in a transaction that began %s ago", s.Name(), s.Open)
	default:
		return fmt.Sprintf("%s, which is idle in a transaction that began %s ago", s.Name(), s.Open)
	}
}

// Queue is the sessions that wait for one holder's locks, or for each other behind it.
type Queue struct {
	Waiting int `json:"waiting"`
	// For is how long the queue has stood, at least.
	For    Seconds `json:"seconds"`
	Holder Session `json:"holder"`
	// Others is how many further sessions hold up the same ones.
	Others int `json:"others,omitempty"`
	// Head is set if one session asks for a stronger lock, as a migration does, and the rest wait only for that one.
	Head *Session `json:"head,omitempty"`
	// Moves is set if the lock has changed hands lately, so that no single session is to blame.
	Moves bool `json:"moves,omitempty"`
}

// Cause names the holder.
func (q Queue) Cause() string {
	if q.Moves {
		return "they compete for it, and hold it in turn; last it was held by " + q.Holder.Name()
	}
	cause := "it is held by " + q.Holder.String()
	if q.Others > 0 {
		cause += fmt.Sprintf(", and by %d more", q.Others)
	}
	if q.Head != nil {
		cause += "; " + q.Head.Name() + " asks for a stronger lock, and the others wait behind it"
	}
	return cause
}

// Connections is how many clients a server has. Limit leaves out those that are reserved.
type Connections struct {
	Used  int `json:"used"`
	Limit int `json:"limit"`
	// Most is the largest group.
	Most Clients `json:"most,omitzero"`
}

func (c Connections) String() string {
	if c.Used > c.Limit {
		return fmt.Sprintf("%d ordinary and %d reserved", c.Limit, c.Used-c.Limit)
	}
	return fmt.Sprintf("%d of %d", c.Used, c.Limit)
}

// Clients are the sessions of one role and application that are in the same state.
type Clients struct {
	Count       int    `json:"count"`
	Role        string `json:"role"`
	Application string `json:"application"`
	State       string `json:"state"`
}

func (c Clients) String() string {
	return fmt.Sprintf("%d are %s, of the role %q and the application %q", c.Count, c.State, c.Role, c.Application)
}

const sessionsSubject = "sessions"

// Problems returns one for each of the troubles, the most urgent first.
func (s Sessions) Problems(on events.NodeName) (all []Problem) {
	top := fmt.Sprintf("`regent top -m %s` shows ", on)
	if q := s.Queue; q != nil {
		title := fmt.Sprintf("%d sessions wait for a lock on %s, for %s now.", q.Waiting, on, q.For)
		remedy := top + "the statements, and the command that ends the queue. A failover doesn't help."
		if q.Waiting == 1 {
			title = fmt.Sprintf("A session waits for a lock on %s, for %s now.", on, q.For)
		}
		if q.Moves {
			remedy = top + "the statements. Make their transactions shorter, or let fewer of them run at once."
		}
		all = append(all, Problem{Code: LockQueue, Title: title, Cause: q.Cause(), Remedy: remedy})
	}
	if c := s.Connections; c != nil {
		p := Problem{Code: ConnectionsNearLimit, Title: fmt.Sprintf("%s connections are in use on %s.", c, on),
			Remedy: top + "the clients, and the command that ends idle ones. Make their pools smaller, or raise max_connections."}
		if c.Most.Count > 0 {
			p.Cause = c.Most.String()
		}
		all = append(all, p)
	}
	if s.Old != nil {
		all = append(all, Problem{Code: OldTransaction, Title: fmt.Sprintf("A transaction on %s holds vacuum back, so tables grow.", on),
			Cause: "it is that of " + s.Old.String(), Remedy: top + "its statement, and the command that ends it."})
	}
	if s.Unread {
		all = append(all, Problem{Code: NotChecked, Subject: sessionsSubject, Title: fmt.Sprintf("The sessions on %s can't be read.", on),
			Remedy: "A queue behind a lock would go unreported. The agent's log has the error, and " + top + "it too."})
	}
	for i := range all {
		all[i].Member, all[i].Severity = on, Warning
	}
	return all
}

// checkSessions comes after checkMember, which reports connections that are used up.
func (a *assessor) checkSessions(r Report) {
	for _, p := range r.Sessions.Problems(r.Member) {
		full := a.firstOf(r.Member, OutOfConnections)
		if p.Code == ConnectionsNearLimit && full >= 0 && p.Cause != "" {
			a.Problems[full].Cause += ": " + p.Cause
		} else {
			a.record(p)
		}
	}
}

// whySessions finds what a problem of a member's sessions follows from.
func (a *assessor) whySessions(p Problem) int {
	switch s := a.report(p.Member).Sessions; {
	case s.Queue == nil:
		return -1
	case p.Code == LockQueue && s.Queue.Holder.Commits():
		return a.first(func(q Problem) bool { return q.Code == CommitsBlocked })
	case p.Code == OldTransaction && s.Old.PID == s.Queue.Holder.PID && s.Old.Prepared == s.Queue.Holder.Prepared,
		slices.Contains([]Code{ConnectionsNearLimit, OutOfConnections}, p.Code) && s.Connections != nil && 2*s.Queue.Waiting > s.Connections.Used:
		return a.firstOf(p.Member, LockQueue)
	default:
		return -1
	}
}

package activity

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/health"
)

// Cause is one reason for which an application may stand still.
type Cause struct {
	// Code is that of the problem, and empty for what health doesn't report.
	Code     health.Code `json:"code,omitempty"`
	Sentence string      `json:"sentence"`
	// Advice leads to the command, if there is one.
	Advice string `json:"advice,omitempty"`
	// SQL ends the culprit, and has no character that a shell would read between double quotes. It runs in Database, or in any.
	SQL      string `json:"sql,omitempty"`
	Database string `json:"database,omitempty"`
	// Command is left to the caller.
	Command string `json:"command,omitempty"`
}

// Somebody who looks at the screen wants to know of less than wakes anybody up.
const (
	noticeableWait = time.Second
	noticeableIdle = 10 * time.Second
	noticeableOpen = time.Minute
)

// causes returns the likeliest first.
func (t *Top) causes(s Summary, ages events.Ages) (all []Cause) {
	sample := t.latest
	troubles, queue := sample.troubles(t.queues, noticeableWait)
	commit := sample.oldest(func(one *Session) bool { return one.Commits() && one.Since.Duration() >= noticeableWait })
	if commit != nil {
		all = append(all, Cause{Sentence: fmt.Sprintf("Commits on %s wait for a synchronous standby, for %s now.", s.Member, commit.Since),
			Advice: "End no session, because its commit would then be on this member alone. `regent list` says why no standby confirms."})
	}
	for _, p := range troubles.Problems(s.Member) {
		c := Cause{Code: p.Code, Sentence: p.Finding()}
		switch {
		case p.Code == health.OldTransaction:
			c.end(sample.oldest(func(one *Session) bool { return &one.Session == troubles.Old }))
		case p.Code == health.ConnectionsNearLimit:
			c.endClients(troubles.Connections.Most)
		case troubles.Queue.Moves:
			c.Advice = "Ending one of them doesn't help. Make their transactions shorter, or let fewer of them run at once."
		default:
			c.end(append([]*Session{queue.Session}, queue.Others...)...)
		}
		all = append(all, c)
	}
	for _, p := range health.WraparoundOf(s.Member, ages) {
		c := sample.wraparound(p, health.WraparoundHolder(p, ages))
		if p.Severity == health.Critical {
			all = slices.Insert(all, 0, c)
		} else {
			all = append(all, c)
		}
	}
	if len(all) == 0 {
		return []Cause{t.withoutTrouble(s)}
	}
	return all
}

func (t *Top) withoutTrouble(s Summary) Cause {
	c := Cause{Sentence: fmt.Sprintf("Nothing on %s holds the applications up.", s.Member)}
	old := t.latest.oldest(func(one *Session) bool {
		idle := one.Open > 0 && one.State != "active" && one.Since.Duration() >= noticeableIdle
		return one.Kind == "" && (idle || one.Open.Duration() >= noticeableOpen)
	})
	switch {
	case old != nil:
		c.Sentence = fmt.Sprintf("No queue stands on %s. The likeliest culprit is %s.", s.Member, old.Session)
		c.end(old)
	case len(s.Costly) > 0 && s.Costly[0].Sessions >= 1:
		c.Sentence = fmt.Sprintf("No queue stands on %s. The costliest statement keeps %.1f sessions busy, mostly on %s.",
			s.Member, s.Costly[0].Sessions, s.Costly[0].Wait)
	}
	return c
}

func (s Sample) wraparound(p health.Problem, h events.VacuumHolder) Cause {
	c := Cause{Code: p.Code, Sentence: p.Finding(), Advice: p.Remedy}
	holder := s.oldest(func(one *Session) bool {
		return h.Kind == events.HeldByPrepared && h.Name == one.Prepared ||
			(h.Kind == events.HeldByTransaction || h.Kind == events.HeldBySnapshot) && h.Name == strconv.Itoa(one.PID)
	})
	if holder != nil {
		c.Sentence += " That is " + holder.Session.String() + "."
		c.end(holder)
		c.Advice = "Autovacuum catches up once it has ended, and `vacuumdb --all` is faster. " + c.Advice
	}
	return c
}

// end advises on ending the sessions. The SQL spares a later transaction, to which a pool may have given the same process.
func (c *Cause) end(sessions ...*Session) {
	var pids []string
	column, began := "xact_start", ""
	for _, one := range sessions {
		if one.Prepared != "" || one.Kind == "startup" || one.Commits() {
			continue
		}
		if one.Open == 0 { // its lock outlasts its transactions
			column = "backend_start"
		}
		pids, began = append(pids, strconv.Itoa(one.PID)), max(began, one.Began)
	}
	switch one := sessions[0]; {
	case one.Prepared != "":
		c.Advice = "Its transaction manager should finish it. If that is gone, and has committed no other part of it, discard it:"
		c.SQL, c.Database = "ROLLBACK PREPARED "+literal(one.Statement), one.Database
	case one.Kind == "startup":
		c.Advice = "Run `regent top` for the primary, and end that transaction there."
	case one.Commits():
		c.Advice = "It goes on when a standby confirms. `regent list` says why none does."
	default:
		c.Advice = "To end it, and roll its transaction back:"
		if len(pids) > 1 {
			c.Advice = fmt.Sprintf("To end these %d sessions, and roll their transactions back:", len(pids))
		}
		c.SQL = fmt.Sprintf("%s pid IN (%s) AND %s <= '%s'", terminate, strings.Join(pids, ", "), column, began)
	}
}

const terminate = "SELECT pid, pg_terminate_backend(pid) FROM pg_stat_activity WHERE"

// endClients advises on ending idle sessions. Busy ones are an effect of something else.
func (c *Cause) endClients(g health.Clients) {
	c.Advice = "Look at what the active sessions wait for. Make the applications' pools smaller, or raise max_connections."
	if strings.HasPrefix(g.State, "idle") {
		c.Advice = "Make that application's pool smaller, or it will come back. To end these sessions now:"
		c.SQL = fmt.Sprintf("%s usename = %s AND application_name = %s AND state = '%s'",
			terminate, literal(g.Role), literal(g.Application), g.State)
	}
}

var unusual = regexp.MustCompile(`[^\w.,:=@+/-]`)

// literal quotes users' text for SQL, in characters that mean nothing to a terminal, or between a shell's double quotes.
func literal(text string) string {
	escaped := unusual.ReplaceAllStringFunc(text, func(one string) string {
		r := []rune(one)[0]
		if r < 0x80 {
			return fmt.Sprintf(`\x%02X`, r)
		}
		return fmt.Sprintf(`\U%08X`, r)
	})
	if escaped == text {
		return "'" + text + "'"
	}
	return "E'" + escaped + "'"
}

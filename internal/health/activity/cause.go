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
)

const inTurn = "Ending one of them doesn't help. Make their transactions shorter, or let fewer of them run at once."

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
			c.endClients(troubles.Connections.Most, sample.Now, "")
		case troubles.Queue.Moves:
			c.Advice = inTurn
		default:
			c.endQueue(queue)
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
	all = append(all, sample.fullCaps()...)
	if len(all) == 0 {
		return []Cause{t.withoutTrouble(s)}
	}
	return all
}

func (t *Top) withoutTrouble(s Summary) Cause {
	c := Cause{Sentence: fmt.Sprintf("No session on %s holds the applications up.", s.Member)}
	forgotten := t.latest.oldest(func(one *Session) bool {
		return one.Kind == "" && one.Open > 0 && one.State != "active" && one.Since.Duration() >= noticeableIdle
	})
	routine := slices.IndexFunc(t.queues, func(q Queue) bool { return q.summary.For.Duration() >= noticeableWait })
	switch {
	case routine >= 0:
		q := t.queues[routine]
		c.Sentence = health.Sessions{Queue: &q.summary}.Problems(s.Member)[0].Finding() + " Such a wait may be intended."
		c.endQueue(q)
	case forgotten != nil:
		c.Sentence += " But a transaction may be forgotten: that of " + forgotten.Session.String() + "."
		c.end(forgotten)
	case len(s.Costly) > 0 && s.Costly[0].Sessions >= 1 && strings.HasPrefix(s.Costly[0].Wait, "Lock:"):
		c.Sentence = fmt.Sprintf("Sessions on %s hold a lock in turn, as on a hot row: on average %.1f of them wait in the costliest statement.",
			s.Member, s.Costly[0].Sessions)
		c.Advice = inTurn
	case len(s.Costly) > 0 && s.Costly[0].Sessions >= 1:
		c.Sentence = fmt.Sprintf("No queue stands on %s. The costliest statement keeps %.1f sessions busy, mostly on %s.",
			s.Member, s.Costly[0].Sessions, s.Costly[0].Wait)
	default:
		c.Advice = "`regent list` shows the cluster's other problems."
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
		c.Sentence += " The holder is " + holder.Session.String() + "."
		c.end(holder)
		c.Advice = "Once that is gone, autovacuum catches up, and `vacuumdb --all` is faster. " + c.Advice
	}
	return c
}

// endQueue spares a holder that is at work, such as a dump, if cancelling one waiting statement frees the others.
func (c *Cause) endQueue(q Queue) {
	if q.Kind == "startup" {
		c.Advice = fmt.Sprintf("It must end there. On the primary, `SELECT pid FROM pg_locks WHERE relation = %d AND granted` names it.",
			q.Blocks[0].Awaits.Relation)
		return
	}
	holders := append([]*Session{q.Session}, q.Others...)
	if q.summary.Head == nil || !slices.ContainsFunc(holders, func(one *Session) bool { return one.State == "active" }) {
		c.end(holders...)
		return
	}
	head := q.Blocks[0]
	c.Advice = fmt.Sprintf("Cancel the statement of process %d instead of the holder's, and run it again later:", head.PID)
	c.SQL = fmt.Sprintf("SELECT pid, pg_cancel_backend(pid) FROM pg_stat_activity WHERE pid = %d AND xact_start <= '%s' "+
		"AND wait_event_type = 'Lock'", head.PID, head.Began)
}

// blockingSQL finds the sessions whose advisory locks, which outlast transactions, hold somebody up.
const blockingSQL = "SELECT h.pid FROM pg_locks h JOIN pg_locks w USING (locktype, database, classid, objid, objsubid) " +
	"WHERE h.granted AND NOT w.granted"

// end advises on ending the sessions. The SQL spares a later transaction, to which a pool may have given the same process.
func (c *Cause) end(sessions ...*Session) {
	var inTransaction, outside, guards []string
	var began string
	for _, one := range sessions {
		switch {
		case one.Prepared != "" || one.Kind == "startup" || one.Commits():
		case one.Open == 0:
			outside = append(outside, strconv.Itoa(one.PID))
		default:
			inTransaction, began = append(inTransaction, strconv.Itoa(one.PID)), max(began, one.Began)
		}
	}
	if inTransaction != nil {
		guards = append(guards, fmt.Sprintf("pid IN (%s) AND xact_start <= '%s'", strings.Join(inTransaction, ", "), began))
	}
	if outside != nil {
		guards = append(guards, fmt.Sprintf("pid IN (%s) AND pid IN (%s)", strings.Join(outside, ", "), blockingSQL))
	}
	pids := slices.Concat(inTransaction, outside)
	switch one := sessions[0]; {
	case one.Prepared != "":
		c.Advice = "Its transaction manager should finish it. If that is gone, and has committed no other part of it, discard it:"
		c.SQL, c.Database, pids = "ROLLBACK PREPARED "+literal(one.Statement), one.Database, []string{one.Prepared}
	case one.Commits():
		c.Advice = "It goes on when a standby confirms. `regent list` says why none does."
	default:
		c.Advice = "To end it, which rolls back what it has not committed:"
		if len(pids) > 1 {
			c.Advice = fmt.Sprintf("To end these %d sessions, which rolls back what they have not committed:", len(pids))
		}
		c.SQL = terminate + " " + strings.Join(guards, " OR ")
	}
	if c.SQL != "" && len(pids) < len(sessions) {
		c.Advice = "Run `regent top` again afterwards, for the other holders. " + c.Advice
	}
}

const terminate = "SELECT pid, pg_terminate_backend(pid) FROM pg_stat_activity WHERE"

// fullCaps finds the roles and databases at their own limits. Health doesn't report those, because a pool often has just that size.
func (s Sample) fullCaps() (all []Cause) {
	for _, limit := range s.Caps {
		of, only := fmt.Sprintf("role %q", limit.Role), ""
		if limit.Database != "" {
			of, only = fmt.Sprintf("database %q", limit.Database), " AND datname = "+literal(limit.Database)
		}
		part := Sample{Sessions: slices.DeleteFunc(slices.Clone(s.Sessions), func(one *Session) bool {
			return !one.isClient() || limit.Role != "" && one.Role != limit.Role || limit.Database != "" && one.Database != limit.Database
		})}
		if used, _ := part.Connections(); used.Used >= limit.Limit && used.Most.Count > 0 {
			c := Cause{Sentence: fmt.Sprintf("The %s has reached its CONNECTION LIMIT of %d: %s.", of, limit.Limit, used.Most)}
			c.endClients(used.Most, s.Now, only)
			all = append(all, c)
		}
	}
	return all
}

// endClients advises on ending the sessions that have been idle since then. Busy ones are an effect of something else.
func (c *Cause) endClients(g health.Clients, since, only string) {
	c.Advice = "Look at what the active sessions wait for. Make the applications' pools smaller, or raise the limit."
	if strings.HasPrefix(g.State, "idle") {
		c.Advice = "Make that application's pool smaller, or it will come back. To end these sessions now:"
		c.SQL = fmt.Sprintf("%s usename = %s AND application_name = %s%s AND state = '%s' AND state_change <= '%s'",
			terminate, literal(g.Role), literal(g.Application), only, g.State, since)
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

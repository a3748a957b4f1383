package live

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

const (
	// nothingHappened is the form that makes a script a disturbance.
	nothingHappened = "nothing has happened"
	// demanded is the form that excuses Regent in one.
	demanded = "consequences because TEXT"
	// otherStandbys is the form for a disturbance that takes the synchronous standby away for long.
	otherStandbys = "other synchronous standbys"
	// rightfulFailover is the form for one that ends with the death of the primary.
	rightfulFailover = "a failover"
	// synchronous is the setting that the cluster of a disturbance has from its start.
	synchronous = "synchronous_mode=true"
	// sessionTimeout limits a query in a held session. It is long, because the timeout ends that session.
	sessionTimeout = 15 * time.Second
	// standbysEvery is the polling interval for synchronous_standby_names.
	standbysEvery = 20 * time.Millisecond
)

// What can happen in a disturbance, in the words of the table.
const (
	failedOver      = "another primary"
	restarted       = "PostgreSQL stopped"
	sessionEnded    = "sessions ended"
	standbysChanged = "synchronous standbys changed"
)

// calmVerbs check that a disturbance had no consequence.
func calmVerbs() []Verb {
	return []Verb{
		{Form: "hold sessions", do: holdSessions,
			Doc: "Opens a session on each member, which no network fault affects. Begins to poll the primary's `synchronous_standby_names`."},
		{Form: "end the sessions of NODE", Doc: "Terminates the sessions of all clients, with `pg_terminate_backend()`.",
			do: statement(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
				WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`)},
		{only: Expect, Form: nothingHappened, holds: nothingHasHappened,
			Doc: "Since `hold sessions`, every member has kept its postmaster, its role and that session, and no poll saw other " +
				"`synchronous_standby_names`."},
		{Form: demanded, Ours: true, allow: func(r *run) { r.mayHappen = true },
			Doc: "A guarantee makes Regent act in this disturbance. `nothing has happened` only records what did, and the table gives the reason."},
		{Form: rightfulFailover, allow: func(r *run) { r.mayHappen = true },
			Doc: "The primary dies, so `nothing has happened` only records what did, also for Patroni."},
		{Form: otherStandbys, allow: func(r *run) { r.mayChangeStandbys = true },
			Doc: "`nothing has happened` ignores `synchronous_standby_names`."},
	}
}

// disturbs reports whether the script is a disturbance.
func (s *Script) disturbs() bool {
	return slices.ContainsFunc(s.Steps, func(step Step) bool { return step.verb.Form == nothingHappened })
}

// held is what `hold sessions` has opened and seen.
type held struct {
	sessions    map[*sandbox.Node]*pgx.Conn
	postmasters map[*sandbox.Node]int
	primary     *sandbox.Node
	// standbys is the first value of synchronous_standby_names, and changed the first other one.
	standbys string
	changed  atomic.Pointer[string]
}

// session opens a connection that is closed when the script ends.
func (r *run) session(ctx context.Context, n *sandbox.Node) (*pgx.Conn, error) {
	conn, err := pgx.Connect(ctx, n.DSN())
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", n.Name(), err)
	}
	r.undo = append(r.undo, conn.PgConn().Conn().Close)
	return conn, nil
}

func holdSessions(c call) (err error) {
	h := &held{sessions: map[*sandbox.Node]*pgx.Conn{}, postmasters: map[*sandbox.Node]int{}}
	if h.primary, err = c.Cluster.AwaitPrimary(c.ctx); err != nil {
		return err
	}
	for _, n := range c.Cluster.Nodes() {
		if h.sessions[n], err = c.session(c.ctx, n); err != nil {
			return err
		}
		h.postmasters[n], _ = n.PostmasterPID()
	}
	poll, err := c.session(c.ctx, h.primary)
	if err != nil {
		return err
	}
	const show = "SHOW synchronous_standby_names"
	if err := poll.QueryRow(c.ctx, show).Scan(&h.standbys); err != nil {
		return err
	}
	if c.script.Synchronous() && h.standbys == "" {
		return errors.New("synchronous_standby_names is empty")
	}
	c.held = h
	c.work.Go(func() { // if this session ends, so does the primary's held one
		var now string
		for poll.QueryRow(c.over, show).Scan(&now) == nil && sandbox.Pause(c.over, standbysEvery) == nil {
			if now != h.standbys {
				h.changed.Store(&now)
				return
			}
		}
	})
	return nil
}

func nothingHasHappened(c call) error {
	h := c.held
	if h == nil {
		return errors.New("`do hold sessions` must come first")
	}
	ctx, cancel := context.WithTimeout(c.over, sessionTimeout)
	defer cancel()
	var details []string
	c.happened = nil
	note := func(what, format string, args ...any) {
		details = append(details, fmt.Sprintf(format, args...))
		if !slices.Contains(c.happened, what) {
			c.happened = append(c.happened, what)
		}
	}
	for _, n := range c.Cluster.Nodes() {
		if pid, runs := n.PostmasterPID(); !runs || pid != h.postmasters[n] {
			note(restarted, "the postmaster of %s has ended", n.Name())
		}
		var standby bool
		if err := h.sessions[n].QueryRow(ctx, "SELECT pg_is_in_recovery()").Scan(&standby); err != nil {
			note(sessionEnded, "the session on %s has ended (%v)", n.Name(), err)
		} else if !standby && n != h.primary {
			note(failedOver, "%s was promoted", n.Name())
		}
	}
	for name, role := range c.load.Watcher.Roles() { // also one whose session has ended
		if role == workload.Primary && name != h.primary.Name() {
			note(failedOver, "%s is primary", name)
		}
	}
	if now := h.changed.Load(); now != nil && !c.mayChangeStandbys {
		note(standbysChanged, "synchronous_standby_names went from '%s' to '%s'", h.standbys, *now)
	}
	if details != nil && !c.mayHappen {
		return errors.New(strings.Join(details, ", "))
	}
	return nil
}

package pgmgr

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgproc"
	"github.com/pgregent/regent/pgmgr/script"
)

// stillEvery is how often the log reports that a method is still running, with its latest output.
const stillEvery = 5 * time.Minute

// runMethod runs the command to completion, however long that takes, ends what it has left running, and syncs its files.
// It reports whether PostgreSQL was left running.
func (m *Manager) runMethod(ctx context.Context, method Method, args, env []string) (served bool, err error) {
	lock, err := m.LockMethod(ctx)
	if err != nil {
		return false, err
	}
	began := time.Now()
	m.Log.Info("running a custom method to fill the data directory", "method", method.Name)
	said, err := script.Command{
		Line: method.Command, Args: args, Env: append([]string{MethodMark}, env...), Held: lock, Every: stillEvery,
		Lane: m.scripts.Method, Grace: methodGrace,
		Tethered: true, // what it writes after the agent's death could not be told from an operator's restore
		Still: func(said string) {
			m.Log.Info("the method is still running", "method", method.Name, "since",
				time.Since(began).Round(time.Second), "said", pgproc.LastLines(said, 1))
		},
	}.Run(ctx)
	_ = lock.Close()
	served, stopErr := m.stopMethodServer(ctx)
	if err = cmp.Or(err, stopErr, m.EndLeftovers(context.WithoutCancel(ctx))); err != nil {
		m.Log.Warn("the method failed", "method", method.Name, "err", withComplaint(err, said), "said", said)
		return served, fmt.Errorf("method %s: %w", method.Name, withComplaint(err, said))
	}
	if err := m.syncVolumes(); err != nil { // or a power failure would leave incomplete data without a marker
		return served, fmt.Errorf("method %s: %w", method.Name, err)
	}
	m.Log.Info("the method has finished", "method", method.Name, "took", time.Since(began).Round(time.Millisecond), "said",
		pgproc.LastLines(said, 1))
	return served, nil
}

// withComplaint adds a script's error output to err, unless err already contains it.
func withComplaint(err error, said string) error {
	if words := pgproc.Complaint(said); !strings.Contains(err.Error(), words) {
		return fmt.Errorf("%w (%s)", err, words)
	}
	return err
}

// sizeAt estimates the size of a copy of a member. It returns 0 if the member does not answer.
func (m *Manager) sizeAt(ctx context.Context, up events.Upstream) int64 {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	size, err := m.askUpstream(ctx, up, m.Config().Superuser,
		"SELECT pg_catalog.sum(pg_catalog.pg_database_size(oid)) FROM pg_catalog.pg_database")
	if err != nil {
		return 0
	}
	return int64(Atoi(size[0]))
}

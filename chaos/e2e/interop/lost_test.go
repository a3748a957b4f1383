package interop

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox"
)

// lose kills the node of a leader that runs the given agent, after it has acknowledged a row that no other member has.
// Another member takes over. When the old leader rejoins, that row must be gone.
func (w *story) lose(program sandbox.Program) {
	if w.leader().Program() != program {
		w.switchTo("the API of "+string(program), func(from, to *sandbox.Node) error {
			_, err := w.member(program).Switchover(w.ctx, from.Name(), to.Name())
			return err
		})
	}
	old := w.leader()
	var now *sandbox.Node
	w.act(fmt.Sprintf("SIGKILL of %s's host", program), func() error {
		if err := w.diverge(old); err != nil {
			return err
		}
		if err := old.KillNode(); err != nil {
			return err
		}
		var err error
		if now, err = w.AwaitPrimary(w.ctx); err != nil {
			return err
		}
		w.note = fmt.Sprintf("%s (%s) took over", now.Program(), now.Name())
		if now == old {
			return fmt.Errorf("%s came back by itself", old.Name())
		}
		return nil
	})
	w.act(fmt.Sprintf("%s rejoins %s with WAL of its own", program, now.Program()), func() error {
		before := w.rewinds(old)
		if err := old.PowerOn(); err != nil {
			return err
		}
		leader, err := w.whole()
		if err != nil {
			return err
		}
		// The record of the rewind may reach the disk after the rewind has finished.
		told, cancel := context.WithTimeout(w.ctx, 10*time.Second)
		defer cancel()
		for w.rewinds(old) == before {
			if !wait(told) {
				return fmt.Errorf("%s was not rewound", old.Name()) // a full copy lacks the row as well
			}
		}
		w.note = "rewound"
		for _, n := range w.Nodes() {
			err = errors.Join(err, w.lacksRow(n))
		}
		if leader == old {
			err = errors.Join(err, fmt.Errorf("%s leads again", old.Name()))
		}
		return err
	})
}

// rewinds counts how often pg_rewind has succeeded at a member.
func (w *story) rewinds(n *sandbox.Node) int {
	w.t.Helper()
	if n.Program() == p {
		log, err := os.ReadFile(n.LogFile())
		if err != nil {
			w.t.Fatal(err)
		}
		return strings.Count(string(log), "pg_rewind exit code=0")
	}
	told, err := w.Regent(w.ctx, n, "journal", "show")
	if err != nil {
		w.t.Fatal(err)
	}
	return strings.Count(told, "rewind done")
}

// sound checks that no Regent agent reported a broken invariant, and that each journal replays to the same decisions.
func (w *story) sound() {
	for _, n := range w.Nodes() {
		if n.Program() != r {
			continue
		}
		if log, err := os.ReadFile(n.LogFile()); err != nil || strings.Contains(string(log), "invariant violated") {
			w.t.Errorf("%s: its log says that an invariant was violated: %v", n.Name(), err)
		}
		if err := n.StopAgent(w.ctx); err != nil {
			w.t.Error(err)
		}
		if _, err := w.Regent(w.ctx, n, "journal", "replay"); err != nil {
			w.t.Error(err)
		}
	}
}

// diverge waits until all members have the table, freezes the walsenders, and has the primary acknowledge a row.
func (w *story) diverge(primary *sandbox.Node) error {
	conn, err := pgx.Connect(w.ctx, primary.DSN())
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(w.ctx)) }() // about to be killed
	if _, err := conn.Exec(w.ctx, `CREATE TABLE IF NOT EXISTS only_here (at text); CHECKPOINT`); err != nil {
		return err
	}
	var at string
	if err := conn.QueryRow(w.ctx, `SELECT pg_current_wal_flush_lsn()::text`).Scan(&at); err != nil {
		return err
	}
	for have := 0; have < len(w.Nodes())-1; {
		err := conn.QueryRow(w.ctx, `SELECT count(*) FROM pg_stat_replication WHERE flush_lsn >= $1::text::pg_lsn`, at).Scan(&have)
		if err != nil {
			return err
		}
	}
	rows, err := conn.Query(w.ctx, `SELECT pid FROM pg_stat_replication`)
	if err != nil {
		return err
	}
	pids, err := pgx.CollectRows(rows, pgx.RowTo[int])
	if err != nil {
		return err
	}
	for _, pid := range pids {
		if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
			return fmt.Errorf("stop walsender %d: %w", pid, err)
		}
	}
	_, err = conn.Exec(w.ctx, `INSERT INTO only_here VALUES ($1)`, primary.Name())
	return err
}

// lacksRow retries its query, because a standby streams briefly before it accepts connections.
func (w *story) lacksRow(n *sandbox.Node) error {
	ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
	defer cancel()
	for {
		rows, err := rowsOnlyHere(ctx, n)
		switch {
		case err == nil && rows == 0:
			return nil
		case err == nil:
			return fmt.Errorf("%s has %d rows that only the lost primary had", n.Name(), rows)
		case !wait(ctx):
			return fmt.Errorf("%s: %w", n.Name(), err)
		}
	}
}

func rowsOnlyHere(ctx context.Context, n *sandbox.Node) (rows int, err error) {
	conn, err := pgx.Connect(ctx, n.DSN())
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // read only: nothing to lose
	err = conn.QueryRow(ctx, `SELECT count(*) FROM only_here`).Scan(&rows)
	return rows, err
}

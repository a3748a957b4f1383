package live

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox"
)

// processVerbs returns the steps that act on processes and run SQL.
func processVerbs() []Verb {
	on := []Kind{Do}
	return []Verb{
		{Kinds: on, Form: "kill PART of NODE", do: kill,
			Doc: "Sends SIGKILL. Killing a node is like a power failure. A killed agent or node stays down until `start agent`."},
		{Kinds: on, Form: "terminate PART of NODE", do: func(_ context.Context, r *run, a []string) error { return r.signal(a, unix.SIGTERM) },
			Doc: "Sends SIGTERM and does not wait."},
		{Kinds: on, Form: "stop agent of NODE",
			Doc: "Sends SIGTERM to the agent and waits for it to exit. It stays down until `start agent`.",
			do: func(ctx context.Context, r *run, a []string) error {
				return r.at(a[0], func(n *sandbox.Node) error { return n.StopAgent(ctx) })
			}},
		{Kinds: on, Form: "start agent of NODE", do: startAgent,
			Doc: "Starts the agent, and restarts it whenever it exits, as a service manager would."},
		{Kinds: on, Form: "stop postgres of NODE", do: stopPostgres,
			Doc: "A fast shutdown that bypasses the agent, like `pg_ctl stop`. Ends when the server has exited."},
		{Kinds: on, Form: "crash postgres of NODE", do: crashPostgres,
			Doc: "Sends SIGKILL to the postmaster. Ends when the server's last process has exited."},
		{Kinds: on, Form: "freeze PART of NODE", do: freeze,
			Doc: "Sends SIGSTOP. If a primary's whole node is frozen, a client stays connected and writes again at the thaw."},
		{Kinds: on, Form: "thaw PART of NODE", do: thaw,
			Doc: "Sends SIGCONT. A whole node resumes in the worst order: PostgreSQL first, the agent last."},
		{Kinds: on, Form: "promote NODE behind the agent's back writing COUNT rows", do: promoteBehind,
			Doc: "Calls `pg_promote()` and inserts rows as soon as the server accepts them. Ends when they are written, or when the server is " +
				"stopped."},
		{Kinds: on, Form: "switch from NODE to NODE by hand", do: switchByHand,
			Doc: "Shuts the primary down, and promotes the standby as soon as it has all WAL, without the agents. Pause the cluster first."},
		{Kinds: on, Form: "start postgres of NODE by hand", do: startByHand,
			Doc: "Starts the server with its last arguments, without the agent, and does not wait. Pause the cluster first."},
		{Kinds: on, Form: "write COUNT rows at NODE", do: writeAt,
			Doc: "Inserts rows into the script's own table, over a direct connection to that member."},
		{Kinds: on, Form: "write rows at NODE until its disk is full", do: writeUntilFull,
			Doc: "Inserts into the same table until PostgreSQL reports a full disk. Any other error fails the step."},
		{Kinds: on, Form: "write COUNT megabytes of WAL at NODE", do: writeWAL,
			Doc: "Writes logical messages. Ends when they are written or the server fails, which is not an error."},
		{Kinds: on, Form: "checkpoint NODE", Doc: "Runs `CHECKPOINT`, which removes WAL that nothing retains.",
			do: statement("CHECKPOINT")},
		{Kinds: on, Form: "make a logical slot at NODE", Doc: "Creates a logical slot with SQL. No consumer ever reads it.",
			do: statement("SELECT pg_create_logical_replication_slot('by_hand', 'pgoutput')")},
		{Kinds: on, Form: "hide the archive", do: hideArchive,
			Doc: "Until the script ends, `restore_command` finds nothing. Only the production profile has an archive."},
		{Kinds: on, Form: "make starts of NODE hang", Needs: Launcher, do: launch("hang"),
			Doc: "Every later start of PostgreSQL on that node hangs forever."},
		{Kinds: on, Form: "make starts of NODE fail", Needs: Launcher, do: launch("fail"),
			Doc: "Every later start of PostgreSQL on that node fails at once."},
		{Kinds: on, Form: "let NODE start again", Needs: Launcher, do: launch(""),
			Doc: "Undoes the two steps above. A start that already hangs keeps hanging until it is killed."},
		{Kinds: on, Form: "keep all cores busy", Doc: "Runs a busy process per core until the script ends.",
			do: func(_ context.Context, r *run, _ []string) error {
				end, err := sandbox.KeepBusy(r.over, r.lab.Cluster.Dir(), runtime.NumCPU())
				r.undo = append(r.undo, func() error { end(); return nil })
				return err
			}},
		{Kinds: on, Form: "wait SPAN", Doc: "Waits that long.", do: func(ctx context.Context, r *run, a []string) error {
			span, _ := parseSpan(a[0]) // the parser has checked it
			return sandbox.Pause(ctx, span.Of(r.lab.Cluster.TTL()))
		}},
	}
}

func kill(ctx context.Context, r *run, a []string) error {
	return r.at(a[1], func(n *sandbox.Node) error {
		switch part := sandbox.Part(a[0]); part {
		case sandbox.Agent:
			n.PowerOff()
			return n.KillAgent()
		case sandbox.Whole:
			return n.KillNode()
		default:
			return n.Signal(part, unix.SIGKILL)
		}
	})
}

func (r *run) signal(a []string, sig unix.Signal) error {
	return r.at(a[1], func(n *sandbox.Node) error { return n.Signal(sandbox.Part(a[0]), sig) })
}

// startAgent retries until the previous agent, which was killed or stopped, has exited.
func startAgent(ctx context.Context, r *run, a []string) error {
	return r.at(a[0], func(n *sandbox.Node) error {
		for {
			err := n.PowerOn()
			if err == nil || sandbox.Pause(ctx, pollEvery) != nil {
				return err
			}
		}
	})
}

func stopPostgres(ctx context.Context, r *run, a []string) error {
	return r.at(a[0], func(n *sandbox.Node) error {
		if err := n.Signal(sandbox.Postmaster, unix.SIGINT); err != nil {
			return err
		}
		return r.awaitDown(ctx, n)
	})
}

func crashPostgres(ctx context.Context, r *run, a []string) error {
	return r.at(a[0], func(n *sandbox.Node) error {
		if err := n.KillPostmaster(); err != nil {
			return err
		}
		return r.awaitDown(ctx, n)
	})
}

// awaitDown waits until the current server's processes have exited. It records that time, to measure how long the agent
// takes to notice.
func (r *run) awaitDown(ctx context.Context, n *sandbox.Node) error {
	before := n.Servers()
	for {
		left := 0
		for _, pid := range before {
			if n.Serves(pid) {
				left++
			}
		}
		if left == 0 {
			r.downAt[n.Name()] = time.Now()
			return nil
		}
		if err := sandbox.Pause(ctx, time.Millisecond); err != nil {
			return fmt.Errorf("wait for the end of PostgreSQL on %s: %w", n.Name(), err)
		}
	}
}

func freeze(ctx context.Context, r *run, a []string) error {
	return r.at(a[1], func(n *sandbox.Node) error {
		part := sandbox.Part(a[0])
		if part == sandbox.Whole {
			return freezeNode(ctx, r, n)
		}
		if err := n.Signal(part, unix.SIGSTOP); err != nil {
			return err
		}
		pids := n.Find(part)
		if part == sandbox.Server {
			r.recordServerFreeze(n, pids)
		}
		r.frozen[a[0]+" "+n.Name()] = func() {
			for _, pid := range pids {
				_ = unix.Kill(pid, unix.SIGCONT) // it may have been killed meanwhile
			}
		}
		return nil
	})
}

func thaw(_ context.Context, r *run, a []string) error {
	return r.at(a[1], func(n *sandbox.Node) error {
		key := a[0] + " " + n.Name()
		run := r.frozen[key]
		if run == nil {
			return fmt.Errorf("the %s of %s isn't frozen", a[0], n.Name())
		}
		delete(r.frozen, key)
		run()
		return nil
	})
}

// promoteBehind promotes a standby without its agent and writes to it. It creates the table on the real primary first,
// so that only inserts remain to be done.
func promoteBehind(ctx context.Context, r *run, a []string) error {
	leader, n, err := r.two("leader", a[0])
	if err != nil {
		return err
	}
	if err := query(ctx, leader, createScriptTable, nil); err != nil {
		return err
	}
	conn, err := pgx.Connect(ctx, n.DSN())
	if err != nil {
		return fmt.Errorf("connect to %s: %w", n.Name(), err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // it may have been cut off
	if _, err := conn.Exec(ctx, "SELECT pg_promote(false)"); err != nil {
		return fmt.Errorf("promote %s: %w", n.Name(), err)
	}
	for written := 0; written < count(a[1]) && !conn.IsClosed(); {
		if _, err := conn.Exec(ctx, `INSERT INTO regent_story VALUES ($1, $2, $3)`, r.runID, a[0], written); err == nil {
			written++
		} else if stopped := sandbox.Pause(ctx, time.Millisecond); stopped != nil {
			return fmt.Errorf("%s takes no write: %w", n.Name(), err)
		}
	}
	return nil
}

const createScriptTable = `CREATE TABLE IF NOT EXISTS regent_story (story text, node text, n int)`

// query runs one statement on a member over a new connection.
func query(ctx context.Context, n *sandbox.Node, sql string, into any, args ...any) error {
	conn, err := pgx.Connect(ctx, n.DSN())
	if err != nil {
		return fmt.Errorf("connect to %s: %w", n.Name(), err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // the result has been read
	if into == nil {
		_, err = conn.Exec(ctx, sql, args...)
	} else {
		err = conn.QueryRow(ctx, sql, args...).Scan(into)
	}
	if err != nil {
		return fmt.Errorf("ask %s: %w", n.Name(), err)
	}
	return nil
}

func writeAt(ctx context.Context, r *run, a []string) error {
	return r.at(a[1], func(n *sandbox.Node) error {
		if err := query(ctx, n, createScriptTable, nil); err != nil {
			return err
		}
		return r.insert(ctx, n, a[1], count(a[0]))
	})
}

// insert writes rows at the member with that name in the script, and counts them if they are acknowledged.
func (r *run) insert(ctx context.Context, n *sandbox.Node, name string, rows int) error {
	err := query(ctx, n, `INSERT INTO regent_story SELECT $1, $2, generate_series(1, $3::int)`, nil, r.runID, name, rows)
	if err == nil {
		r.written[name] += rows
	}
	return err
}

// writeUntilFull inserts rows until the server reports a full disk. A server that exits instead fails the step.
func writeUntilFull(ctx context.Context, r *run, a []string) error {
	return r.at(a[0], func(n *sandbox.Node) error {
		for {
			err := r.insert(ctx, n, a[0], 1000)
			if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == diskFull {
				return nil
			}
			if err != nil {
				return err
			}
		}
	})
}

func writeWAL(ctx context.Context, r *run, a []string) error {
	return r.at(a[1], func(n *sandbox.Node) error {
		conn, err := pgx.Connect(ctx, n.DSN())
		if err != nil {
			return fmt.Errorf("connect to %s: %w", n.Name(), err)
		}
		defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // it may have failed
		for range count(a[0]) {
			_, err := conn.Exec(ctx,
				`SELECT pg_logical_emit_message(true, 'regent.fill', (SELECT string_agg(md5(random()::text), '') FROM generate_series(1, 32768)))`)
			switch {
			case ctx.Err() != nil:
				return fmt.Errorf("%s took no more WAL, and didn't fail: %w", n.Name(), context.Cause(ctx))
			case err != nil:
				return nil
			}
		}
		return nil
	})
}

// statement runs SQL at a member.
func statement(sql string) func(context.Context, *run, []string) error {
	return func(ctx context.Context, r *run, a []string) error {
		return r.at(a[0], func(n *sandbox.Node) error {
			conn, err := pgx.Connect(ctx, n.DSN())
			if err != nil {
				return fmt.Errorf("connect to %s: %w", n.Name(), err)
			}
			defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // all is done, or has failed
			_, err = conn.Exec(ctx, sql)
			return err
		})
	}
}

// launch returns a step that tells the launcher to hang, to fail or to start normally.
func launch(word string) func(context.Context, *run, []string) error {
	return func(_ context.Context, r *run, a []string) error {
		return r.at(a[0], func(n *sandbox.Node) error {
			return os.WriteFile(filepath.Join(n.RunDir(), launchFile), []byte(word), 0o600)
		})
	}
}

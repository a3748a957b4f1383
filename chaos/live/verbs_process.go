package live

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox"
)

// processVerbs returns the steps that act on processes and run SQL.
func processVerbs() []Verb {
	return []Verb{
		{Form: "kill PART of NODE", do: kill,
			Doc: "Sends SIGKILL. Killing a node is like a power failure. A killed agent or node stays down until `start agent`."},
		{Form: "terminate PART of NODE", do: func(c call) error { return c.node.Signal(c.part, unix.SIGTERM) },
			Doc: "Sends SIGTERM and does not wait."},
		{Form: stopForm,
			Doc: "Sends SIGTERM to the agent and waits for it to exit. It stays down until `start agent`.",
			do:  func(c call) error { return c.node.StopAgent(c.ctx) }},
		{Form: tellForm, Doc: "The same without waiting.", do: func(c call) error { return c.node.TellAgentToEnd() }},
		{Form: "start agent of NODE", do: startAgent,
			Doc: "Starts the agent, and restarts it whenever it exits, as a service manager would."},
		{Form: "stop postgres of NODE", do: stopPostgres,
			Doc: "A fast shutdown that bypasses the agent, like `pg_ctl stop`. Ends when the server has exited."},
		{Form: "crash postgres of NODE", do: crashPostgres,
			Doc: "Sends SIGKILL to the postmaster. Ends when the server's last process has exited."},
		{Form: "freeze PART of NODE", do: freeze,
			Doc: "Sends SIGSTOP. If a primary's whole node is frozen, a client stays connected and writes again at the thaw."},
		{Form: "thaw PART of NODE", do: thaw,
			Doc: "Sends SIGCONT. A whole node resumes in the worst order: PostgreSQL first, the agent last."},
		{Form: "promote NODE behind the agent's back writing COUNT rows", do: promoteBehind,
			Doc: "Calls `pg_promote()` and inserts rows as soon as the server accepts them. Ends when they are written, or when the server is " +
				"stopped."},
		{Form: "switch from NODE to NODE by hand", do: switchByHand,
			Doc: "Shuts the primary down, and promotes the standby as soon as it has all WAL, without the agents. Pause the cluster first."},
		{Form: "start postgres of NODE by hand", do: startByHand,
			Doc: "Starts the server with its last arguments, without the agent, and does not wait. Pause the cluster first."},
		{Form: "write COUNT rows at NODE", do: writeAt,
			Doc: "Inserts rows into the script's own table, over a direct connection to that member."},
		{Form: "write rows at NODE until its disk is full", do: writeUntilFull,
			Doc: "Inserts into the same table until PostgreSQL reports a full disk. Any other error fails the step."},
		{Form: "write COUNT megabytes of WAL at NODE", do: writeWAL,
			Doc: "Writes logical messages. Ends when they are written or the server fails, which is not an error."},
		{Form: "fill a table at NODE", Doc: "Inserts 20 MB.", do: statement(`CREATE TABLE IF NOT EXISTS filler (x text);
			INSERT INTO filler SELECT repeat(md5(i::text), 30) FROM generate_series(1, 20000) i`)},
		{Form: "checkpoint NODE", Doc: "Runs `CHECKPOINT`, which removes WAL that nothing retains.",
			do: statement("CHECKPOINT")},
		{Form: "make a logical slot at NODE", Doc: "Creates a logical slot with SQL. No consumer ever reads it.",
			do: statement("SELECT pg_create_logical_replication_slot('by_hand', 'pgoutput')")},
		{Form: "hide the archive", do: hideArchive,
			Doc: "Until the script ends, `restore_command` finds nothing. Only the production profile has an archive."},
		{Form: "make starts of NODE hang", do: launch("hang"),
			Doc: "Every later start of PostgreSQL on that node hangs forever."},
		{Form: "make starts of NODE fail", do: launch("fail"),
			Doc: "Every later start of PostgreSQL on that node fails at once."},
		{Form: "let NODE start again", do: launch(""),
			Doc: "Undoes the two steps above. A start that already hangs keeps hanging until it is killed."},
		{Form: "keep all cores busy", Doc: "Runs a busy process per core until the script ends.",
			do: func(c call) error {
				end, err := sandbox.KeepBusy(c.over, c.Cluster.Dir(), runtime.NumCPU())
				c.undo = append(c.undo, func() error { end(); return nil })
				return err
			}},
		{Form: "wait SPAN", Doc: "Waits that long.", do: func(c call) error { return sandbox.Pause(c.ctx, c.span) }},
	}
}

func kill(c call) error {
	if c.part == sandbox.Agent {
		c.node.PowerOff()
	}
	return killPart(c.node, c.part)
}

// killPart leaves it to the node's supervisor to restart an agent, as after any crash.
func killPart(n *sandbox.Node, part sandbox.Part) error {
	switch part {
	case sandbox.Agent:
		return n.KillAgent()
	case sandbox.Whole:
		return n.KillNode()
	default:
		return n.Signal(part, unix.SIGKILL)
	}
}

func startAgent(c call) error { return powerOn(c.ctx, c.node) }

// powerOn retries until the previous agent, which was killed or stopped, has exited.
func powerOn(ctx context.Context, n *sandbox.Node) error {
	for {
		err := n.PowerOn()
		if err == nil || sandbox.Pause(ctx, pollEvery) != nil {
			return err
		}
	}
}

func stopPostgres(c call) error {
	if err := c.node.Signal(sandbox.Postmaster, unix.SIGINT); err != nil {
		return err
	}
	return c.awaitDown(c.ctx, c.node)
}

func crashPostgres(c call) error {
	if err := c.node.KillPostmaster(); err != nil {
		return err
	}
	return c.awaitDown(c.ctx, c.node)
}

// awaitDown waits until the current server's processes have exited. It records that time, to measure how long the agent
// takes to notice.
func (r *run) awaitDown(ctx context.Context, n *sandbox.Node) error {
	for before := n.Servers(); slices.ContainsFunc(before, n.Serves); {
		if err := sandbox.Pause(ctx, time.Millisecond); err != nil {
			return fmt.Errorf("wait for the end of PostgreSQL on %s: %w", n.Name(), err)
		}
	}
	r.downAt[n.Name()] = time.Now()
	return nil
}

func freeze(c call) error {
	if c.part == sandbox.Whole {
		return freezeNode(c.ctx, c.run, c.node)
	}
	if err := c.node.Signal(c.part, unix.SIGSTOP); err != nil {
		return err
	}
	pids := c.node.Find(c.part)
	if c.part == sandbox.Server {
		c.recordServerFreeze(c.node, pids)
	}
	c.frozen[frozenPart{c.node, c.part}] = func() {
		for _, pid := range pids {
			_ = unix.Kill(pid, unix.SIGCONT) // it may have been killed meanwhile
		}
	}
	return nil
}

func thaw(c call) error {
	key := frozenPart{c.node, c.part}
	run := c.frozen[key]
	if run == nil {
		return fmt.Errorf("the %s of %s isn't frozen", c.part, c.node.Name())
	}
	delete(c.frozen, key)
	run()
	return nil
}

// promoteBehind promotes a standby without its agent and writes to it. It creates the table on the real primary first,
// so that only inserts remain to be done.
func promoteBehind(c call) error {
	n := c.node
	leader, err := c.member("leader")
	if err != nil {
		return err
	}
	if err := query(c.ctx, leader, createScriptTable, nil); err != nil {
		return err
	}
	conn, err := c.session(c.ctx, n)
	if err != nil {
		return err
	}
	if _, err := conn.Exec(c.ctx, "SELECT pg_promote(false)"); err != nil {
		return fmt.Errorf("promote %s: %w", n.Name(), err)
	}
	for written := 0; written < c.count && !conn.IsClosed(); {
		if _, err := conn.Exec(c.ctx, `INSERT INTO regent_story VALUES ($1, $2, $3)`, c.runID, c.args[0], written); err == nil {
			written++
		} else if stopped := sandbox.Pause(c.ctx, time.Millisecond); stopped != nil {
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

func writeAt(c call) error {
	if err := query(c.ctx, c.node, createScriptTable, nil); err != nil {
		return err
	}
	return c.insert(c.ctx, c.node, c.args[1], c.count)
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
func writeUntilFull(c call) error {
	for {
		err := c.insert(c.ctx, c.node, c.args[0], 1000)
		if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == diskFull {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func writeWAL(c call) error {
	conn, err := c.session(c.ctx, c.node)
	if err != nil {
		return err
	}
	for range c.count {
		_, err := conn.Exec(c.ctx,
			`SELECT pg_logical_emit_message(true, 'regent.fill', (SELECT string_agg(md5(random()::text), '') FROM generate_series(1, 32768)))`)
		switch {
		case c.ctx.Err() != nil:
			return fmt.Errorf("%s took no more WAL, and didn't fail: %w", c.node.Name(), context.Cause(c.ctx))
		case err != nil:
			return nil
		}
	}
	return nil
}

// statement runs SQL at a member.
func statement(sql string) func(call) error {
	return func(c call) error { return query(c.ctx, c.node, sql, nil) }
}

// launch returns a step that tells the launcher to hang, to fail or to start normally.
func launch(word string) func(call) error {
	return func(c call) error {
		return os.WriteFile(filepath.Join(c.node.RunDir(), launchFile), []byte(word), 0o600)
	}
}

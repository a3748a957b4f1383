package production

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/internal/sandbox"
)

// step is an operation that is retried until it succeeds, because on a busy host the primary may change meanwhile.
type step struct {
	what string
	do   func(context.Context) error
}

const (
	// stepWithin, plus the profile's slack, bounds a step.
	stepWithin = 2 * time.Minute
	pollEvery  = 100 * time.Millisecond
)

func (p *Profile) steps(ctx context.Context, steps ...step) error {
	for _, s := range steps {
		limit, cancel := context.WithTimeout(ctx, stepWithin+p.Sizes.Slack())
		err := insist(limit, s.do)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", s.what, err)
		}
	}
	return nil
}

// insist tries until it works or ctx ends. It returns the last error that the end of ctx didn't cause.
func insist(ctx context.Context, try func(context.Context) error) (last error) {
	for wait := pollEvery / 2; ; wait = min(wait*5/4, 2*time.Second) {
		err := try(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if sandbox.Pause(ctx, wait) != nil {
			return last
		}
	}
}

// connected runs do in a session of its own.
func connected(ctx context.Context, dsn string, do func(*pgx.Conn) error) error {
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }() // all is done, or has failed
	return do(conn)
}

func execute(ctx context.Context, dsn string, statements ...string) error {
	return connected(ctx, dsn, func(conn *pgx.Conn) error {
		for _, sql := range statements {
			if _, err := conn.Exec(ctx, sql); err != nil {
				return err
			}
		}
		return nil
	})
}

// statement returns a step's function that runs SQL on the primary.
func (p *Profile) statement(sql string) func(context.Context) error {
	return func(ctx context.Context) error { return execute(ctx, p.cluster.DSN(), sql) }
}

func value[T any](ctx context.Context, dsn, sql string, args ...any) (v T, err error) {
	err = connected(ctx, dsn, func(conn *pgx.Conn) error { return conn.QueryRow(ctx, sql, args...).Scan(&v) })
	return v, err
}

// holds runs a boolean query. If the result is false, it returns an error with the text otherwise.
func holds(ctx context.Context, dsn, otherwise, sql string, args ...any) error {
	yes, err := value[bool](ctx, dsn, sql, args...)
	if err == nil && !yes {
		err = errors.New(otherwise)
	}
	return err
}

// keys reads the keys of the caller's rows, sorted.
func (p *Profile) keys(ctx context.Context, dsn string) ([]int64, error) {
	return value[[]int64](ctx, dsn, fmt.Sprintf(`SELECT array(SELECT %s FROM %s ORDER BY 1)`, p.rows.Key, p.rows.Name))
}

// without returns those of the keys that are not among the sorted others.
func without(keys, others []int64) []int64 {
	return slices.DeleteFunc(slices.Clone(keys), func(k int64) bool {
		_, found := slices.BinarySearch(others, k)
		return found
	})
}

// command builds a command for one of PostgreSQL's binaries.
func (p *Profile) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	return commandIn(ctx, p.dir, filepath.Join(*p.pgBin.Load(), program), args...)
}

// commandIn builds a command that works in dir, where the sandbox's supervisor can find it. It omits the caller's
// environment variables for PostgreSQL and pgBackRest.
func commandIn(ctx context.Context, dir, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.WaitDelay = dir, 5*time.Second
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(kv string) bool { return strings.HasPrefix(kv, "PG") }), "LC_ALL=C")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// run returns what the command prints; what it says on stderr is part of the error.
func run(cmd *exec.Cmd) ([]byte, error) {
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", filepath.Base(cmd.Path), err, bytes.TrimSpace(said.Bytes()))
	}
	return out, nil
}

func pause(ctx context.Context) error { return sandbox.Pause(ctx, 2*pollEvery) }

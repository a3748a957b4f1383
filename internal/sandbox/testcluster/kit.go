package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// Kit has the helpers that all cluster tests share. A package embeds it in its own type, and adds what only its tests need.
// A helper that returns no error fails the test instead.
type Kit struct {
	// Cluster is nil until the test has laid one out. Must and the waits work without it.
	*sandbox.Cluster
	T   testing.TB
	Ctx context.Context
	// Leader is the primary as of the last Whole.
	Leader *sandbox.Node
	// Timeout limits each Await and Eventually. With 0 they last as long as Ctx.
	Timeout time.Duration
	// Explain, unless it is nil, describes the cluster after a wait has failed.
	Explain func() string
}

// Must fails the test at the first error.
func Must(tb testing.TB, errs ...error) {
	tb.Helper()
	if err := cmp.Or(errs...); err != nil {
		tb.Fatal(err)
	}
}

// Must fails the test at the first error.
func (k *Kit) Must(errs ...error) {
	k.T.Helper()
	Must(k.T, errs...)
}

// Within repeats check until it returns nil, for at most that long. A limit of 0 leaves only Ctx. what completes "waited until".
func (k *Kit) Within(limit time.Duration, what string, check func(context.Context) error) {
	k.T.Helper()
	ctx, began := k.Ctx, time.Now()
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	for err := check(ctx); err != nil; err = check(ctx) {
		// A check often starts a program or logs in, so a long wait checks less often.
		if sandbox.Pause(ctx, min(50*time.Millisecond+time.Since(began)/50, 500*time.Millisecond)) == nil {
			continue
		}
		if k.Explain != nil {
			err = fmt.Errorf("%w\n%s", err, k.Explain())
		}
		k.T.Fatalf("waited %s in vain until %s: %v", time.Since(began).Round(time.Second), what, err)
	}
	if took := time.Since(began); took > 3*time.Second {
		k.T.Logf("%s until %s", took.Round(time.Second), what)
	}
}

// Eventually repeats check until it returns nil.
func (k *Kit) Eventually(what string, check func() error) {
	k.T.Helper()
	k.Within(k.Timeout, what, func(context.Context) error { return check() })
}

// Await repeats holds until it is true.
func (k *Kit) Await(what string, holds func() bool) {
	k.T.Helper()
	k.Eventually(what, func() error {
		if !holds() {
			return errors.New("it is not so")
		}
		return nil
	})
}

// Whole waits until there is one primary and all other members stream. It returns the primary, and sets Leader.
func (k *Kit) Whole() *sandbox.Node {
	k.T.Helper()
	primary, err := k.AwaitStreaming(k.Ctx)
	k.Must(err)
	k.Leader = primary
	return primary
}

// Standbys returns all nodes but Leader.
func (k *Kit) Standbys() []*sandbox.Node {
	return slices.DeleteFunc(slices.Clone(k.Nodes()), func(n *sandbox.Node) bool { return n == k.Leader })
}

// SQL sends statements to the node in one message, and returns the first value of the last one.
func (k *Kit) SQL(n *sandbox.Node, sql string) string {
	k.T.Helper()
	answer, err := n.Ask(k.Ctx, sql)
	k.Must(err)
	return answer
}

// Holds reports whether the node answers the query with true. A node that doesn't answer within 5 s counts as false.
func (k *Kit) Holds(n *sandbox.Node, sql string) bool {
	ctx, cancel := context.WithTimeout(k.Ctx, 5*time.Second)
	defer cancel()
	var is bool
	return n.Look(ctx, &is, sql) == nil && is
}

// Answers waits until the node gives that answer to the query.
func (k *Kit) Answers(n *sandbox.Node, sql, want string) {
	k.T.Helper()
	k.Within(k.Timeout, n.Name()+" answers "+want, func(ctx context.Context) error { return n.AwaitAnswer(ctx, sql, want) })
}

// Command returns a command of regent with the node's configuration file.
func (k *Kit) Command(n *sandbox.Node, args ...string) *exec.Cmd {
	return exec.CommandContext(k.Ctx, pgtest.Binary(k.T, "regent"), append([]string{"-c", n.ConfigFile()}, args...)...)
}

// Try runs Command, and returns all that it printed.
func (k *Kit) Try(n *sandbox.Node, args ...string) (string, error) {
	out, err := k.Command(n, args...).CombinedOutput()
	return k.Printed(out), err
}

// Regent is Try for a command that must succeed, and print want.
func (k *Kit) Regent(n *sandbox.Node, want string, args ...string) string {
	k.T.Helper()
	out, err := k.Try(n, args...)
	if err != nil || !strings.Contains(out, want) {
		k.T.Fatalf("regent %s: %v\n%s\nwant: %s", strings.Join(args, " "), err, out, want)
	}
	return out
}

// Read returns the content of a file.
func (k *Kit) Read(path string) string {
	k.T.Helper()
	text, err := os.ReadFile(path)
	k.Must(err)
	return string(text)
}

// ServerLog returns the log of the node's PostgreSQL.
func (k *Kit) ServerLog(n *sandbox.Node) string {
	k.T.Helper()
	return k.Read(filepath.Join(n.RunDir(), "postgresql.log"))
}

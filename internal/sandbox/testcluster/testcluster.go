// Package testcluster gives a test a real cluster. The test's package must run under pgtest.Main, with regent and
// regent-keeper built.
package testcluster

import (
	"cmp"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// Options fills in the directory and the binaries, where o lacks them. It skips the test under -short.
func Options(tb testing.TB, o sandbox.Options) sandbox.Options {
	tb.Helper()
	if testing.Short() {
		tb.Skip("real clusters are left out of -short")
	}
	if o.Dir == "" {
		o.Dir = filepath.Join(pgtest.SocketDir(tb), "c")
	}
	o.Bin, o.PGBin = filepath.Dir(pgtest.Binary(tb, "regent")), cmp.Or(o.PGBin, pgtest.BinDir(tb))
	return o
}

// New lays out a cluster, which the test powers on. When the test ends, the cluster is inspected and closed.
func New(tb testing.TB, o sandbox.Options) *sandbox.Cluster {
	tb.Helper()
	c, err := sandbox.New(Options(tb, o))
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		Inspect(tb, c)
		if err := c.Close(); err != nil {
			tb.Errorf("close the cluster: %v", err)
		}
	})
	return c
}

// Inspect fails the test if a log shows a bug. If the test has failed, it prints the ends of the logs, and keeps them.
func Inspect(tb testing.TB, c *sandbox.Cluster) {
	for _, bug := range c.Bugs() {
		tb.Error(bug)
	}
	if tb.Failed() {
		showLogs(tb, c)
	}
	testset.KeepIfFailed(tb, c.Dir())
}

// showLogs ends with two lines per member, which also get into the summary of a failed run.
func showLogs(tb testing.TB, c *sandbox.Cluster) {
	for _, n := range c.Nodes() {
		_, _ = fmt.Fprintf(tb.Output(), "log of %s (%s):\n%s\n", n.Name(), n.Program(), n.Tail(60))
	}
	for _, n := range c.Nodes() {
		agent, postgres := n.LastLogged()
		tb.Logf("%s: %s\n%s", n.Name(), agent, postgres)
	}
}

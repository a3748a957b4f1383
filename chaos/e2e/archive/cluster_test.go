package archive

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m, "./cmd/regent", "./cmd/regent-keeper") }

// cluster has segments of 1 MB, and a table t.
type cluster struct {
	*sandbox.Cluster
	t       testing.TB
	ctx     context.Context
	primary *sandbox.Node
	rows    int
}

// prepare creates a cluster without starting it. Each member's commands find its name in $MEMBER.
func prepare(t testing.TB, o sandbox.Options, parameters ...string) *cluster {
	t.Helper()
	o.TTL, o.LoopWait, o.RetryTimeout = 10*time.Second, time.Second, 3*time.Second
	c := &cluster{Cluster: testcluster.New(t, o), t: t}
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	t.Cleanup(cancel)
	c.ctx = ctx
	parameters = append(parameters, "wal_keep_size: 16MB", "min_wal_size: 2MB", "shared_buffers:")
	for _, n := range c.Nodes() {
		n.SetEnv("MEMBER=" + n.Name())
		c.must(n.AmendConfig("  - data-checksums\n", "  - data-checksums\n  - wal-segsize: '1'\n"))
		c.must(n.AmendConfig("maximum_lag_on_failover: 1048576", "maximum_lag_on_failover: 1073741824"))
		c.must(n.AmendConfig("shared_buffers:", strings.Join(parameters, "\n        ")))
	}
	return c
}

func (c *cluster) start() {
	c.t.Helper()
	c.must(c.PowerOn())
	c.whole()
	c.sql(c.primary, "CREATE TABLE t (id int)")
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// whole waits until one member leads and all others stream.
func (c *cluster) whole() {
	c.t.Helper()
	c.await("all members stream", func() (err error) {
		c.primary, err = c.StreamingNow(c.ctx)
		return err
	})
}

// failsOver waits until another member is the primary.
func (c *cluster) failsOver() {
	c.t.Helper()
	c.await("another member is the primary", func() error {
		for _, n := range c.standbys() {
			if got, _ := n.Ask(c.ctx, "SELECT pg_is_in_recovery()"); got == "f" {
				c.primary = n
				return nil
			}
		}
		return errors.New("none is")
	})
}

func (c *cluster) switchover(to *sandbox.Node) {
	c.t.Helper()
	c.await("the switchover is accepted", func() error {
		if got, _ := to.Ask(c.ctx, "SELECT pg_is_in_recovery()"); got == "f" {
			return nil
		}
		_, err := c.primary.Switchover(c.ctx, c.primary.Name(), to.Name())
		return err
	})
	c.failsOver()
}

func (c *cluster) standbys() []*sandbox.Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes()), func(n *sandbox.Node) bool { return n == c.primary })
}

func (c *cluster) sql(n *sandbox.Node, sql string) string {
	c.t.Helper()
	got, err := n.Ask(c.ctx, sql)
	c.must(err)
	return got
}

// write completes that many segments, with a row in each, and returns their names.
func (c *cluster) write(segments int) (names []string) {
	c.t.Helper()
	for range segments {
		names = append(names, c.sql(c.primary, "BEGIN; INSERT INTO t VALUES (1); COMMIT; SELECT pg_walfile_name(pg_switch_wal())"))
	}
	c.rows += segments
	return names
}

// haveAll waits until the members have replayed all rows.
func (c *cluster) haveAll(nodes ...*sandbox.Node) {
	c.t.Helper()
	for _, n := range nodes {
		c.answers(n, "SELECT count(*) FROM t", fmt.Sprint(c.rows))
	}
}

func (c *cluster) answers(n *sandbox.Node, sql, want string) {
	c.t.Helper()
	c.await(n.Name()+" answers "+want+" to "+sql, func() error {
		got, err := n.Ask(c.ctx, sql)
		return errors.Join(err, holds(got == want, got))
	})
}

func holds(condition bool, instead any) error {
	if condition {
		return nil
	}
	return fmt.Errorf("instead: %v", instead)
}

func (c *cluster) await(what string, until func() error) {
	c.t.Helper()
	limit, began := time.After(2*time.Minute), time.Now()
	for err := until(); err != nil; err = until() {
		select {
		case <-time.After(200 * time.Millisecond):
		case <-limit:
			c.t.Fatalf("waited in vain until %s: %v", what, err)
		}
	}
	if took := time.Since(began); took > 3*time.Second {
		c.t.Logf("%s until %s", took.Round(time.Second), what)
	}
}

// metric waits until a member's metric has the value.
func (c *cluster) metric(n *sandbox.Node, name string, want float64) {
	c.t.Helper()
	c.await(fmt.Sprint(name, " of ", n.Name(), " is ", want), func() error {
		samples, err := n.Metrics(c.ctx)
		if i := slices.IndexFunc(samples, func(s sandbox.Sample) bool { return s.Name == name }); i >= 0 {
			return holds(samples[i].Value == want, samples[i].Value)
		}
		return errors.Join(err, errors.New("there is no such metric"))
	})
}

func (c *cluster) regent(args ...string) (string, error) {
	out, err := exec.CommandContext(c.ctx, pgtest.Binary(c.t, "regent"), append([]string{"-c", c.primary.ConfigFile()}, args...)...).
		CombinedOutput()
	return c.Printed(out), err
}

func (c *cluster) mustRegent(args ...string) {
	c.t.Helper()
	if out, err := c.regent(args...); err != nil {
		c.t.Fatalf("regent %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func (c *cluster) doctorSays(pattern string) {
	c.t.Helper()
	c.await("doctor says "+pattern, func() error {
		out, _ := c.regent("doctor") // only the output matters
		return holds(regexp.MustCompile(pattern).MatchString(out), out)
	})
}

func logged(n *sandbox.Node, words string) bool {
	log, _ := os.ReadFile(n.LogFile())
	return strings.Contains(string(log), words)
}

// knowsArchived waits until the members have heard that the archive has all complete segments.
func (c *cluster) knowsArchived(nodes ...*sandbox.Node) {
	c.t.Helper()
	to := c.sql(c.primary, "SELECT (pg_current_wal_lsn() - '0/0')::int8 >> 20 << 20")
	for _, n := range nodes {
		c.await(n.Name()+" knows what is archived", func() error {
			state, err := os.ReadFile(n.DataDir() + ".unarchived/state.json")
			found := regexp.MustCompile(`"to":"?([0-9A-F/]+)`).FindStringSubmatch(string(state))
			if found == nil {
				return errors.Join(err, holds(false, string(state)))
			}
			known := found[1]
			if strings.Contains(known, "/") {
				known = "'" + known + "'::pg_lsn - '0/0'"
			}
			return holds(c.sql(c.primary, "SELECT "+known+" >= "+to) == "t", string(state))
		})
	}
}

package archive

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m, "./cmd/regent", "./cmd/regent-keeper") }

// cluster has segments of 1 MB, and a table t.
type cluster struct {
	testcluster.Kit
	rows int
}

// prepare creates a cluster without starting it. Each member's commands find its name in $MEMBER.
func prepare(t testing.TB, o sandbox.Options, parameters ...string) *cluster {
	t.Helper()
	o.TTL, o.LoopWait, o.RetryTimeout = 10*time.Second, time.Second, 3*time.Second
	c := &cluster{Cluster: testcluster.New(t, o), T: t, Timeout: 2 * time.Minute}
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	t.Cleanup(cancel)
	c.Ctx = ctx
	parameters = append(parameters, "wal_keep_size: 16MB", "min_wal_size: 2MB", "shared_buffers:")
	for _, n := range c.Nodes() {
		n.SetEnv("MEMBER=" + n.Name())
		c.Must(n.AmendConfig("  - data-checksums\n", "  - data-checksums\n  - wal-segsize: '1'\n"))
		c.Must(n.AmendConfig("maximum_lag_on_failover: 1048576", "maximum_lag_on_failover: 1073741824"))
		c.Must(n.AmendConfig("shared_buffers:", strings.Join(parameters, "\n        ")))
	}
	return c
}

func (c *cluster) start() {
	c.T.Helper()
	c.Must(c.PowerOn())
	c.Whole()
	c.SQL(c.Leader, "CREATE TABLE t (id int)")
}

// failsOver waits until another member is the primary.
func (c *cluster) failsOver() {
	c.T.Helper()
	c.Eventually("another member is the primary", func() error {
		for _, n := range c.Standbys() {
			if got, _ := n.Ask(c.Ctx, "SELECT pg_is_in_recovery()"); got == "f" {
				c.Leader = n
				return nil
			}
		}
		return errors.New("none is")
	})
}

func (c *cluster) switchover(to *sandbox.Node) {
	c.T.Helper()
	c.Eventually("the switchover is accepted", func() error {
		if got, _ := to.Ask(c.Ctx, "SELECT pg_is_in_recovery()"); got == "f" {
			return nil
		}
		_, err := c.Leader.Switchover(c.Ctx, c.Leader.Name(), to.Name())
		return err
	})
	c.failsOver()
}

// write completes that many segments, with a row in each, and returns their names.
func (c *cluster) write(segments int) (names []string) {
	c.T.Helper()
	for range segments {
		names = append(names, c.SQL(c.Leader, "BEGIN; INSERT INTO t VALUES (1); COMMIT; SELECT pg_walfile_name(pg_switch_wal())"))
	}
	c.rows += segments
	return names
}

// haveAll waits until the members have replayed all rows.
func (c *cluster) haveAll(nodes ...*sandbox.Node) {
	c.T.Helper()
	for _, n := range nodes {
		c.Answers(n, "SELECT count(*) FROM t", fmt.Sprint(c.rows))
	}
}

func holds(condition bool, instead any) error {
	if condition {
		return nil
	}
	return fmt.Errorf("instead: %v", instead)
}

// metric waits until a member's metric has the value.
func (c *cluster) metric(n *sandbox.Node, name string, want float64) {
	c.T.Helper()
	c.Eventually(fmt.Sprint(name, " of ", n.Name(), " is ", want), func() error {
		samples, err := n.Metrics(c.Ctx)
		if i := slices.IndexFunc(samples, func(s sandbox.Sample) bool { return s.Name == name }); i >= 0 {
			return holds(samples[i].Value == want, samples[i].Value)
		}
		return errors.Join(err, errors.New("there is no such metric"))
	})
}

func (c *cluster) regent(args ...string) (string, error) { return c.Try(c.Leader, args...) }

func (c *cluster) mustRegent(args ...string) {
	c.T.Helper()
	if out, err := c.regent(args...); err != nil {
		c.T.Fatalf("regent %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func (c *cluster) doctorSays(pattern string) {
	c.T.Helper()
	c.Eventually("doctor says "+pattern, func() error {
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
	c.T.Helper()
	to := c.SQL(c.Leader, "SELECT (pg_current_wal_lsn() - '0/0')::int8 >> 20 << 20")
	for _, n := range nodes {
		c.Eventually(n.Name()+" knows what is archived", func() error {
			state, err := os.ReadFile(n.DataDir() + ".unarchived/state.json")
			found := regexp.MustCompile(`"to":"?([0-9A-F/]+)`).FindStringSubmatch(string(state))
			if found == nil {
				return errors.Join(err, holds(false, string(state)))
			}
			known := found[1]
			if strings.Contains(known, "/") {
				known = "'" + known + "'::pg_lsn - '0/0'"
			}
			return holds(c.SQL(c.Leader, "SELECT "+known+" >= "+to) == "t", string(state))
		})
	}
}

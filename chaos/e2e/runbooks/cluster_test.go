package runbooks

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

var patroni = flag.String("patroni", "", "play the runbooks on this Patroni binary, which has patronictl beside it")

func TestMain(m *testing.M) { testcluster.Main(m) }

const (
	// ttl is Patroni's minimum.
	ttl = 20 * time.Second
	// stepTimeout is a little more than the playbooks give a step, and much less than primary_start_timeout.
	stepTimeout = 75 * time.Second
)

// cluster is what a runbook is played on. Its methods end the test if they fail.
type cluster struct {
	testcluster.Kit
	etcd             *etcdtest.Cluster
	primary, standby *sandbox.Node
	// bin is the directory of the PostgreSQL binaries in use.
	bin     string
	archive string
	scope   string
	renamed map[*sandbox.Node]string
}

// inBothModes plays a runbook on clusters of which nothing runs yet.
func inBothModes(t *testing.T, runbook func(*cluster)) {
	inModes(t, 2, "asynchronous synchronous", runbook)
}

func inModes(t *testing.T, members int, modes string, runbook func(*cluster)) {
	testset.OnlyAll(t)
	for mode := range strings.FieldsSeq(modes) {
		t.Run(mode, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
			defer cancel()
			o := testcluster.Options(t, sandbox.Options{
				Nodes: members, Sync: mode == "synchronous", Patroni: *patroni, SmallSegments: true,
				TTL: ttl, LoopWait: time.Second, RetryTimeout: 5 * time.Second,
			})
			c := &cluster{
				T: t, Ctx: ctx, Timeout: stepTimeout,
				etcd: etcdtest.Start(t, etcdtest.Options{Version: etcdtest.V34}), bin: o.PGBin, archive: t.TempDir(),
				scope: "demo", renamed: map[*sandbox.Node]string{},
			}
			o.Store = "etcd3:\n  host: " + c.etcd.Addr(0)
			o.Parameters = []string{"archive_mode: 'on'", "archive_command: cp %p " + c.archive + "/%f"}
			c.Cluster = testcluster.New(t, o)
			c.primary, c.standby = c.Nodes()[0], c.Nodes()[1]
			for _, n := range c.Nodes() {
				// A member that rejoins only by deleting its data has not passed.
				c.Must(n.AmendConfig("on_rewind_failure: true", "on_rewind_failure: false"))
				c.Must(n.AmendConfig("on_diverged_timelines: true", "on_diverged_timelines: false"))
				if *patroni != "" {
					n.RunAs(sandbox.Patroni)
				}
			}
			runbook(c)
		})
	}
}

// onUsedCluster plays a runbook on clusters that have had a switchover, and have the row "kept". They must work afterwards.
func onUsedCluster(t *testing.T, runbook func(*cluster)) {
	inBothModes(t, func(c *cluster) {
		c.startPrimary()
		c.SQL(c.primary, createRows)
		c.startStandby()
		c.switchOver()
		c.T.Log("the runbook begins")
		runbook(c)
		c.mustWork()
	})
}

const (
	createRows = "CREATE TABLE t AS SELECT 'kept' AS v"
	allRows    = "SELECT string_agg(v, ' ' ORDER BY v) FROM t"
)

// mustWork checks that both members have the right rows, and that each can lead and follow.
func (c *cluster) mustWork() {
	c.T.Helper()
	c.awaitStandby()
	c.switchOver()
	c.SQL(c.primary, "INSERT INTO t VALUES ('new')")
	for _, n := range c.Nodes() {
		c.Answers(n, allRows, "kept new")
	}
}

// awaitCheck waits until a health check succeeds.
func (c *cluster) awaitCheck(n *sandbox.Node, path string) {
	c.T.Helper()
	c.Within(stepTimeout, n.Name()+" passes "+path, func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, n.RESTURL()+path, nil)
		c.Must(err)
		response, err := c.Client().Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("status %d", response.StatusCode)
		}
		return nil
	})
}

func (c *cluster) name(n *sandbox.Node) string { return cmp.Or(c.renamed[n], n.Name()) }

func (c *cluster) startPrimary() {
	c.T.Helper()
	c.Must(c.primary.PowerOn())
	c.awaitPrimary()
}

func (c *cluster) awaitPrimary() {
	c.T.Helper()
	c.awaitCheck(c.primary, "/primary")
	c.Answers(c.primary, "SELECT pg_is_in_recovery()", "f")
}

func (c *cluster) startStandby() {
	c.T.Helper()
	c.Must(c.standby.PowerOn())
	c.awaitStandby()
}

func (c *cluster) awaitStandby() {
	c.T.Helper()
	c.Answers(c.primary, "SELECT state FROM pg_stat_replication WHERE application_name = '"+c.name(c.standby)+"'", "streaming")
	c.awaitCheck(c.standby, "/replica")
	if c.Synchronous() {
		c.awaitCheck(c.standby, "/sync")
	}
}

// switchOver repeats the request, because members publish their state with a delay.
func (c *cluster) switchOver() {
	c.T.Helper()
	c.Within(stepTimeout, "switchover", func(ctx context.Context) error {
		_, err := c.primary.Switchover(ctx, c.name(c.primary), c.name(c.standby))
		if status, _ := c.standby.Status(ctx); status.Role == "primary" {
			return nil
		}
		return err
	})
	c.primary, c.standby = c.standby, c.primary
	c.awaitPrimary()
	c.awaitStandby()
}

func (c *cluster) stopAgents() {
	c.T.Helper()
	c.Must(c.standby.StopAgent(c.Ctx))
	c.Must(c.primary.StopAgent(c.Ctx))
}

func (c *cluster) run(input, program string, args ...string) string {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.Ctx, 2*stepTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stdin, cmd.Env = c.Dir(), strings.NewReader(input), append(os.Environ(), "LC_ALL=C.UTF-8", "PGPASSWORD="+c.Password())
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.T.Fatalf("%s %s: %v\n%s", filepath.Base(program), strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// pg runs one of PostgreSQL's tools.
func (c *cluster) pg(tool string, args ...string) string {
	c.T.Helper()
	return c.run("", filepath.Join(c.bin, tool), args...)
}

// ctl runs regent or patronictl. Its input answers the questions of `remove`.
func (c *cluster) ctl(args ...string) string {
	c.T.Helper()
	program := pgtest.Binary(c.T, "regent")
	if *patroni != "" {
		program = *patroni + "ctl"
	}
	return c.run(c.scope+"\nYes I am aware\n"+c.name(c.primary)+"\n", program, append([]string{"-c", c.primary.ConfigFile()}, args...)...)
}

// deleteKeys deletes the cluster's keys whose names begin with prefix, as etcdctl would.
func (c *cluster) deleteKeys(prefix string) {
	c.T.Helper()
	key := "/service/" + c.scope + "/" + prefix
	c.Must(c.etcd.Use(c.Ctx, 0, func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := pb.NewKVClient(conn).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(key + "\xff")})
		return err
	}))
}

func (c *cluster) appendTo(path, text string) {
	c.T.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	c.Must(err)
	_, err = f.WriteString(text)
	c.Must(cmp.Or(err, f.Close()))
}

func (c *cluster) freePort() int {
	c.T.Helper()
	port, err := procs.TakePort(20000, 29999)
	c.Must(err)
	c.T.Cleanup(func() { _ = port.Release() })
	return port.Number
}

func (c *cluster) initdb(dir string) {
	c.T.Helper()
	c.pg("initdb", "-D", dir, "-U", "postgres", "-E", "UTF8", "--locale=C", "--data-checksums", "--wal-segsize=1", "--no-sync")
}

func (c *cluster) baseBackup(of *sandbox.Node, dir string, options ...string) {
	c.T.Helper()
	c.pg("pg_basebackup", append(options, "-d", of.DSN(), "-D", dir, "--checkpoint=fast", "--no-sync")...)
}

// startByHand starts a member's PostgreSQL without its agent.
func (c *cluster) startByHand(n *sandbox.Node, options string) {
	c.T.Helper()
	port, _, _ := n.Ports()
	c.pg("pg_ctl", "start", "-D", n.DataDir(), "-l", n.LogFile(), "-o", fmt.Sprintf("-p %d -k %s %s", port, c.Dir(), options))
}

func (c *cluster) stopByHand(n *sandbox.Node) {
	c.T.Helper()
	c.pg("pg_ctl", "stop", "-D", n.DataDir())
}

func dynamicFile(dataDir string) string { return filepath.Join(dataDir, "patroni.dynamic.json") }

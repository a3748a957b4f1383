package lostrows

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/internal/sandbox/workload"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// pageEnv carries the page to the tests, which may run as another user and in another directory.
const pageEnv = "REGENT_TEST_PAGE"

func TestMain(m *testing.M) {
	if page, err := os.ReadFile("../../../docs/lost-rows.md"); err == nil {
		_ = os.Setenv(pageEnv, string(page)) // the test fails without it
	}
	pgtest.MainIn(m, testbed.Run, "./cmd/regent", "./cmd/regent-keeper")
}

const table = "orders"

type cluster struct {
	testcluster.Kit
	site *testbed.Testbed
}

// whole returns the primary when all other members stream from it.
func (c *cluster) whole() (primary *sandbox.Node) {
	c.T.Helper()
	c.Await("all members stream", func() (ok bool) {
		var err error
		primary, err = c.StreamingNow(c.Ctx)
		return err == nil && c.SolePrimary(c.Ctx, primary)
	})
	return primary
}

// sh runs a script with a member's configuration.
func (c *cluster) sh(n *sandbox.Node, script string, env ...string) string {
	c.T.Helper()
	regent := fmt.Sprintf("regent() { %q -c %q \"$@\"; }\n", pgtest.Binary(c.T, "regent"), n.ConfigFile())
	cmd := exec.CommandContext(c.Ctx, "bash", "-ec", regent+script)
	cmd.Env = append(append(os.Environ(), "PATH="+pgtest.BinDir(c.T)+":"+os.Getenv("PATH")), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.T.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func start(t *testing.T) *cluster {
	if err := testbed.Refused(); err != nil {
		pgtest.Need(t, err.Error())
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	site, err := testbed.New(ctx, testbed.Options{Dir: filepath.Join(pgtest.SocketDir(t), "site"), Cluster: sandbox.Options{
		Bin: filepath.Dir(pgtest.Binary(t, "regent")), PGBin: pgtest.BinDir(t), Shared: "regent: {save_lost_rows: 0}",
		TTL: 10 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second,
	}})
	testcluster.Must(t, err)
	c := &cluster{testcluster.Kit{Cluster: site.Cluster, T: t, Ctx: ctx}, site}
	t.Cleanup(func() {
		testcluster.Inspect(t, site.Cluster)
		c.Must(site.Close())
	})
	c.Must(site.Cluster.PowerOn())
	return c
}

func TestAcknowledgedRowsAreOnThePrimaryOrSaved(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t)
	var steps []string
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(os.Getenv(pageEnv), -1) {
		steps = append(steps, strings.ReplaceAll(block[1], "-d shop", "-d postgres"))
	}
	if len(steps) != 5 {
		t.Fatalf("the page has %d blocks of commands", len(steps))
	}
	list, load, review, finish, limit := steps[0], steps[1], steps[2], steps[3], steps[4]
	old := c.whole()
	c.sh(old, limit) // the cluster began with the saving turned off

	origin := time.Now()
	w := workload.NewWriter(workload.WriterConfig{DSN: old.DSN(), Nodes: c.PortNames(), Origin: origin, Table: table, Own: true})
	writing, stop := context.WithCancel(c.Ctx)
	var writer sync.WaitGroup
	writer.Go(func() { _ = w.Run(writing) }) // it ends with its context alone
	defer writer.Wait()
	defer stop()
	c.Must(w.Await(c.Ctx, 300, 0))
	link, err := c.site.Cut(testbed.Partition{Hosts: []string{old.Name()}})
	c.Must(err)
	c.Await("another member is the primary", func() bool {
		return slices.ContainsFunc(c.Nodes(), func(n *sandbox.Node) bool {
			answer, _ := n.Ask(c.Ctx, "SELECT pg_is_in_recovery()::text") // without one, it isn't
			return n != old && answer == "false"
		})
	})
	c.Must(link.Heal())
	primary := c.whole()
	stop()

	var note []string
	c.Await("the list names the rows", func() bool {
		note = regexp.MustCompile(`Lost by .*: ((\d+) commits, made .* UTC); (\d+) rows saved in (\S+)\. `).FindStringSubmatch(c.sh(primary, list))
		return note != nil
	})
	env := []string{"ROWS=" + note[4], "MEMBER=" + old.Name()}
	t.Log(note[0], "\n", c.sh(old, load, env...))
	kept, err := workload.Rows(c.Ctx, primary.DSN(), table)
	c.Must(err)
	saved, err := workload.Rows(c.Ctx, primary.DSN(), "lost_rows."+table)
	c.Must(err)
	log := w.Log()
	lost, all := log.Missing(kept), slices.Sorted(slices.Values(slices.Concat(kept, saved)))
	t.Logf("%d inserts were acknowledged, the new primary lacks %d, and %d are saved", len(log.Acks), len(lost), len(saved))
	if missing := log.Missing(all); len(lost) == 0 || len(missing) > 0 || len(slices.Compact(all)) != len(all) {
		t.Errorf("%d acknowledged rows are nowhere, or none was lost, or one is saved that the primary has", len(missing))
	}
	if n := fmt.Sprint(len(saved)); note[2] != n || note[3] != n || strings.Count(c.sh(old, review, env...), "\n|") != len(saved)+1 {
		t.Errorf("the list or the review doesn't show %s rows", n)
	}
	c.isToldWithoutNames(old, note[1])

	c.sh(old, finish, env...)
	c.Await("the note is gone", func() bool { return !strings.Contains(c.sh(primary, list), "Lost by") })
	if _, err := os.Stat(filepath.Join(note[4], "summary.txt")); err != nil {
		t.Errorf("the acknowledgement has removed the rows: %v", err)
	}
}

// isToldWithoutNames checks that the commands and the page show the commits, and that the agent has told nobody the table's name.
func (c *cluster) isToldWithoutNames(n *sandbox.Node, commits string) {
	told := c.sh(n, "regent list; regent journal") + n.Tail(100_000)
	for _, command := range []string{"regent why", "regent incident"} {
		out := c.sh(n, command)
		told += out
		if !strings.Contains(strings.Join(strings.Fields(out), " "), commits) {
			c.T.Errorf("%s doesn't say %q:\n%s", command, commits, out)
		}
	}
	for path := range strings.FieldsSeq("/ui /patroni /cluster /metrics /why /assessment /report /chronicle") {
		_, body, err := n.Get(c.Ctx, path)
		c.Must(err)
		told += string(body)
		if path == "/ui" && !strings.Contains(string(body), commits) {
			c.T.Errorf("the web page doesn't say %q:\n%s", commits, body)
		}
	}
	for _, dir := range []string{n.RaftDir(), n.JournalDir()} {
		c.Must(filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			b, _ := os.ReadFile(path) // a directory has no content
			told += string(b)
			return err
		}))
	}
	if at := regexp.MustCompile(`.{0,80}\b` + table + `\b.{0,80}`).FindString(told); at != "" {
		c.T.Errorf("the table is named: %s", at)
	}
}

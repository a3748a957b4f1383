package web

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/prometheus/procfs"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/activity"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// session logs in, and sends the statements without waiting for their end.
func (l *live) session(n *sandbox.Node, application, sql string) (*pgconn.PgConn, error) {
	cfg, err := pgconn.ParseConfig(n.DSN())
	l.Must(err)
	cfg.RuntimeParams["application_name"] = application
	conn, err := pgconn.ConnectConfig(l.Ctx, cfg)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(l.Ctx)
	var running sync.WaitGroup
	running.Go(func() { _, _ = conn.Exec(ctx, sql).ReadAll() })
	l.T.Cleanup(func() { cancel(); running.Wait(); _ = conn.Conn().Close() })
	return conn, nil
}

// queue makes that many inserts wait for a migration, which waits for a forgotten transaction.
func (l *live) queue(n *sandbox.Node, inserts int) {
	l.SQL(n, "CREATE TABLE orders (note text)")
	begin := func(application, sql string) {
		_, err := l.session(n, application, sql)
		l.Must(err)
	}
	begin("forgetful", "BEGIN; SELECT 'private \x1b[2J\u009b' FROM orders")
	l.Answers(n, "SELECT count(*)::text FROM pg_locks WHERE relation = 'orders'::regclass", "1")
	begin("migrate", "ALTER TABLE orders ADD private int")
	l.Answers(n, "SELECT count(*)::text FROM pg_locks WHERE NOT granted", "1")
	for i := range inserts {
		begin("web", fmt.Sprintf("INSERT INTO orders VALUES ('private %d')", i))
	}
}

// obeyTop runs the last line of `regent top` in a shell.
func (l *live) obeyTop(n, of *sandbox.Node, words ...string) {
	l.T.Helper()
	screen := strings.TrimSpace(l.typed(n, "top", "-m", of.Name()))
	l.T.Log("\n" + screen)
	says(l.T, screen, words...)
	top := l.Command(n, "top")
	shell := exec.CommandContext(l.Ctx, "sh", "-c", screen[strings.LastIndex(screen, "\n"):])
	shell.Env = append(top.Environ(), "PATH="+filepath.Dir(top.Path))
	if out, err := shell.CombinedOutput(); err != nil {
		l.T.Fatalf("%v: %s", err, out)
	}
}

func TestALockQueueIsNamedEverywhereAndItsStatementsOnlyByTop(t *testing.T) {
	testset.OnlyAll(t)
	l := start(t, unhurried())
	primary, replicas := l.whole()
	l.queue(primary, 5)
	l.allName(replicas[0], health.LockQueue, "6 sessions wait for a lock on "+primary.Name())
	if text := l.typed(primary, "top") + l.typed(primary, "top", "-f", "json"); strings.ContainsAny(text, "\x1b\u009b") {
		t.Errorf("top passes control characters on: %q", text)
	}
	bundle := filepath.Join(t.TempDir(), "bundle.tar.gz")
	l.Regent(primary, "", "support-bundle", "-o", bundle)
	packed, err := exec.Command("tar", "xzOf", bundle).Output()
	l.Must(err)
	public := map[string]string{"the support bundle": string(packed), "the agent's log": l.Read(primary.LogFile())}
	for _, path := range []string{"/ui", "/metrics", "/report", "/assessment", "/chronicle", "/why"} {
		_, public[path] = get(primary.RESTURL() + path)
	}
	l.Must(filepath.WalkDir(primary.JournalDir(), func(path string, _ fs.DirEntry, err error) error {
		text, _ := os.ReadFile(path)
		public[path] = string(text)
		return err
	}))
	for name, text := range public {
		if strings.Contains(text, "orders") {
			t.Errorf("%s has a statement", name)
		}
	}

	l.obeyTop(replicas[0], primary, `application "forgetful"`, `5×.*waits for public.orders +INSERT INTO orders`, `private \\x1b\[2J`)
	l.Answers(primary, "SELECT count(*)::text FROM orders", "5")
	l.allIsWell(primary)
	says(t, l.Regent(replicas[0], "", "incident"), `up to 6 sessions on `+primary.Name()+` waited for a lock.*application "forgetful"`)

	for _, n := range []*sandbox.Node{replicas[0], primary} {
		for err = nil; err == nil; {
			_, err = l.session(n, "leaky", "")
		}
		l.assessed(primary, func(a health.Assessment) bool {
			return strings.Contains(fmt.Sprint(a.Problems), `the application "leaky"`)
		})
		l.obeyTop(primary, n, "are idle, of the role")
		l.allIsWell(primary)
	}
	if now, _ := l.whole(); now != primary {
		t.Errorf("%s has taken over", now.Name())
	}
}

// The goals are a second for `regent top`, and 1 % of a core for all that PostgreSQL does for the agent.
func BenchmarkTwoThousandSessions(b *testing.B) {
	o := sandbox.Options{TTL: 30 * time.Second, LoopWait: 10 * time.Second, RetryTimeout: 10 * time.Second}
	o.Nodes, o.Parameters = 1, []string{"max_connections: 2300"}
	l := start(b, o)
	primary := l.Whole()
	l.queue(primary, 999)
	for range 999 {
		_, err := l.session(primary, "web", "SELECT 'idle'")
		l.Must(err)
	}
	b.Run("top", func(b *testing.B) {
		for b.Loop() {
			var s activity.Summary
			if err := json.Unmarshal([]byte(l.typed(primary, "top", "-f", "json")), &s); err != nil || len(s.Queues[0].Waiters()) != 1000 {
				b.Fatal(err, s.Causes)
			}
		}
	})
	b.Run("watch", func(b *testing.B) {
		postmaster, _ := primary.PostmasterPID()
		agents := strings.Fields(l.SQL(primary, "SELECT string_agg(pid::text, ' ') FROM pg_stat_activity WHERE application_name ~ '^Patroni'"))
		spent := func() (ticks int) { // the postmaster's children are the logins that have ended
			for _, pid := range append(agents, strconv.Itoa(postmaster)) {
				n, _ := strconv.Atoi(pid)
				p, _ := procfs.NewProc(n)
				if stat, err := p.Stat(); err == nil {
					ticks += int(stat.UTime+stat.STime) + stat.CUTime + stat.CSTime
				}
			}
			return ticks
		}
		before := spent()
		for b.Loop() {
			<-time.After(time.Minute)
		}
		b.ReportMetric(float64(spent()-before)/b.Elapsed().Seconds(), "%-of-a-core")
	})
}

package guard

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/cmd/regent-keeper/internal/proc"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

const waitLimit = 30 * time.Second

func TestServesNoClient(t *testing.T) {
	noClients := []string{
		"checkpointer", "checkpointer performing shutdown checkpoint", "checkpointer performing end-of-recovery checkpoint",
		"checkpointer performing shutdown restartpoint",
		"background writer", "walwriter", "logger", "syslogger", "stats collector", "walsummarizer", "slotsync worker", "io worker 2",
		"archiver", "archiver archiving 000000010000000000000003", "archiver last was 00000002.history",
		"archiver failed on 000000010000000000000003.00000028.backup",
		"startup", "startup recovering 000000010000000000000003", "startup recovering 000000010000000000000003 waiting",
		"startup waiting for 000000010000000000000003",
		"walreceiver", "walreceiver streaming 0/3000148",
		"walsender rep 127.0.0.1(41234) streaming 0/3000148", "walsender rep [local] streaming A/BCDEF0",
		"autovacuum launcher", "autovacuum worker app", "logical replication launcher", "dead-end client backend",
	}
	clients := []string{
		"", "app app [local] idle", "app app 10.0.0.1(5000) COMMIT", "app app [local] idle in transaction",
		"parallel worker for PID 4711", "logical replication worker for subscription 16400",
		"walsender rep [local] START_REPLICATION", "walsender rep [local] idle", "walsender rep app [local] COMMIT",
		"walsender rep [local] sending backup \"base\"", "pg_cron launcher", "some extension's worker",
		// Sessions of roles and databases with misleading names.
		"checkpointer app [local] idle", "logger logger [local] idle", "walsender app [local] SELECT",
		"startup recovering [local] idle", "autovacuum worker [local] idle", "autovacuum worker [local]",
		"archiver archiving [local] idle", "io worker [local] idle", "app: checkpointer [local] COMMIT",
		"walreceiver streaming [local] BEGIN",
		// Near misses, as an extension's worker may have.
		"archiver 000000010000000000000003", "archiver archiving 00000001 [local] idle", "archiver archiving 0001",
		"archiver archiving everything",
		"startup 000000010000000000000003", "walreceiver 0/3000148", "walreceiver streaming /1", "walreceiver streaming 1/",
		"walreceiver streaming x/1", "walreceiver streaming 1/x", "walsender rep streaming [local] COMMIT", "walsender 0123456789/A",
		"walsender  streaming 0/1", "autovacuum helper", "autovacuum worker ", "io 2", "io worker ",
	}
	for _, name := range []string{"", "main: ", "a: b: c: ", "checkpointer: "} {
		for _, kind := range noClients {
			if title := "postgres: " + name + kind; !servesNoClient(title) {
				t.Errorf("%q counts as serving a client", title)
			}
		}
		for _, kind := range clients {
			if title := "postgres: " + name + kind; servesNoClient(title) {
				t.Errorf("%q counts as serving no client", title)
			}
		}
	}
	for _, title := range []string{"", "/usr/lib/postgresql/15/bin/postgres", "checkpointer", "sh"} {
		if servesNoClient(title) {
			t.Errorf("%q counts as serving no client", title)
		}
	}
	if !isLogger("postgres: logger") || !isLogger("postgres: main: logger") || !isLogger("postgres: main: syslogger") ||
		isLogger("postgres: logger app [local] idle") || isLogger("tee: logger") {
		t.Error("the logger isn't told from the others")
	}
}

// TestTitlesOfARealServer compares the kinds with PostgreSQL's own view of its processes, with update_process_title on
// and off.
func TestTitlesOfARealServer(t *testing.T) {
	for _, update := range []string{"on", "off"} {
		for _, cluster := range []string{"", "a: walwriter"} {
			t.Run(fmt.Sprintf("update_process_title=%s,cluster_name=%q", update, cluster), func(t *testing.T) {
				checkTitles(t, update, cluster)
			})
		}
	}
}

func checkTitles(t *testing.T, update, cluster string) {
	bin, data, sock := pgtest.BinDir(t), pgtest.DataDir(t), pgtest.SocketDir(t)
	server := exec.Command(filepath.Join(bin, "postgres"), "-D", data, "-k", sock,
		"-c", "update_process_title="+update, "-c", "cluster_name="+cluster,
		"-c", "archive_mode=on", "-c", "archive_command=true", "-c", "logging_collector=on")
	server.Dir = data
	background(t, server, nil)
	ask := connect(t, sock)
	receiver := exec.Command(filepath.Join(bin, "pg_receivewal"), "-D", t.TempDir(), "-h", sock, "-U", "postgres", "--no-loop")
	receiver.Dir = "/"
	background(t, receiver, func() { pgtest.KillIn(t, data) })

	const kinds = `select pid, backend_type from pg_stat_activity where backend_type not in ('archiver', 'autovacuum worker', 'io worker')`
	want := map[string]bool{ // does it serve no client?
		"checkpointer": true, "background writer": true, "walwriter": true,
		"autovacuum launcher": true, "logical replication launcher": true, "client backend": false,
		// Without "streaming" a walsender can't be told from one that runs SQL.
		"walsender": update == "on",
	}
	deadline := time.Now().Add(waitLimit)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		wrong := checkOnce(t, ask, kinds, want)
		if len(wrong) == 0 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("still wrong after %s: %s", waitLimit, strings.Join(wrong, "; "))
		}
		<-tick.C
	}
	// The logger is in no view, nor is the archiver before PostgreSQL 14.
	for {
		loggers, archivers, titles := 0, 0, []string{}
		for _, pid := range pgtest.ProcessesIn(data) {
			name := proc.Title(pid)
			titles = append(titles, name)
			if !servesNoClient(name) {
				continue
			}
			if isLogger(name) {
				loggers++
			} else if strings.Contains(name, ": archiver") {
				archivers++
			}
		}
		if loggers == 1 && archivers == 1 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d loggers and %d archivers found, want one of each, among %q", loggers, archivers, titles)
		}
		<-tick.C
	}
}

// checkOnce compares the classification of each process with what it really is, and returns what is wrong or missing.
func checkOnce(t *testing.T, ask *pgconn.PgConn, sql string, want map[string]bool) []string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	results, err := ask.Exec(ctx, sql).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	var wrong []string
	seen := map[string]bool{}
	for _, row := range results[0].Rows {
		pid, err := strconv.Atoi(string(row[0]))
		if err != nil {
			t.Fatal(err)
		}
		kind := string(row[1])
		seen[kind] = true
		if name := proc.Title(pid); servesNoClient(name) != want[kind] {
			wrong = append(wrong, fmt.Sprintf("%s %q: serves no client = %v", kind, name, !want[kind]))
		}
	}
	for kind := range want {
		if !seen[kind] {
			wrong = append(wrong, "no "+kind+" is there")
		}
	}
	return wrong
}

// background starts a process and makes sure that it has exited when the test ends. end is called before waiting for
// it. If end is nil, the process is killed.
func background(t *testing.T, cmd *exec.Cmd, end func()) {
	t.Helper()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if end != nil {
			end()
		} else if err := cmd.Process.Kill(); err != nil {
			t.Logf("kill %s: %v", cmd.Path, err) // it ended by itself
		}
		_ = cmd.Wait() // it was killed, so an error is expected
	})
}

func connect(t *testing.T, sock string) *pgconn.PgConn {
	t.Helper()
	deadline := time.Now().Add(waitLimit)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		conn, err := pgconn.Connect(ctx, "host="+sock+" port=5432 user=postgres dbname=postgres")
		cancel()
		if err == nil {
			t.Cleanup(func() {
				ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
				defer cancel()
				_ = conn.Close(ctx) // the server may be gone
			})
			return conn
		}
		if time.Now().After(deadline) {
			t.Fatalf("connect: %v", err)
		}
		<-tick.C
	}
}

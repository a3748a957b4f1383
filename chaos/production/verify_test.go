package production

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m, "./cmd/regent", "./cmd/regent-keeper") }

// rig is two members on the smallest profile, whose disk is fast.
type rig struct {
	testcluster.Kit
	*testing.T
	p *Profile
}

func newRig(t *testing.T) *rig {
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	pgtest.Tool(t, "pgbackrest", "/usr/bin/pgbackrest")
	r, dir := &rig{T: t, Kit: testcluster.Kit{T: t, Ctx: t.Context()}}, pgtest.SocketDir(t)
	o := testcluster.Options(t, sandbox.Options{Nodes: 2, TTL: 30 * time.Second, LoopWait: time.Second, RetryTimeout: 10 * time.Second})
	var err error
	r.p, err = New(r.Ctx, Sizes{Scale: 1, FillFactor: 100, Clients: 1, Rate: 10, Backlog: 1, Query: time.Second},
		filepath.Join(dir, "p"), o.PGBin)
	t.Cleanup(func() { r.Must(r.p.Close(false)) })
	r.Must(err)
	r.p.Configure(&o)
	r.Cluster = testcluster.New(t, o)
	r.p.Attach(r.Cluster)
	r.Must(r.PowerOn())
	r.sql(`CREATE TABLE IF NOT EXISTS acked (id bigserial PRIMARY KEY)`)
	r.Must(r.p.Start(r.Ctx, Table{Name: "acked", Key: "id"}))
	return r
}

func (r *rig) sql(statements ...string) {
	r.Helper()
	r.Must(r.p.steps(r.Ctx, step{statements[0], func(ctx context.Context) error { return execute(ctx, r.DSN(), statements...) }}))
}

const tenRows = `INSERT INTO acked SELECT FROM generate_series(1, 10)`

// row plays a row, and requires that exactly these checks fail.
func (r *rig) row(name string, do func(primary *sandbox.Node), failing ...string) Report {
	r.Helper()
	r.Must(r.p.Prepare(r.Ctx, false))
	r.Must(r.p.Begin(r.Ctx))
	do(r.p.row.primary)
	r.sql(tenRows)
	r.Must(r.p.steps(r.Ctx, step{"heal", r.p.settled}))
	report := r.p.Verify(r.Ctx)
	var failed []string
	for _, v := range report.Violations {
		check, _, _ := strings.Cut(v, ":")
		failed = append(failed, check)
	}
	if !slices.Equal(failed, failing) {
		r.Fatalf("%s: the checks %q were to fail: %q", name, failing, report.Violations)
	}
	return report
}

// losing makes archive_command report success for the files that match a pattern of the shell, without storing them.
func (r *rig) losing(pattern string) {
	r.Helper()
	script := r.p.archive.pushScript()
	text, err := os.ReadFile(script)
	r.Must(err)
	first, rest, _ := strings.Cut(string(text), "\n")
	r.Must(os.WriteFile(script+".new", []byte(first+"\ncase $1 in "+pattern+") exit 0;; esac\n"+rest), 0o700))
	r.Must(os.Rename(script+".new", script))
}

// awaitReplaced returns when the member's postmaster is another process.
func (r *rig) awaitReplaced(n *sandbox.Node, old int) {
	r.Helper()
	r.Must(r.p.steps(r.Ctx, step{"wait for a new postmaster", func(context.Context) error {
		if pid, runs := n.PostmasterPID(); !runs || pid == old {
			return os.ErrNotExist
		}
		return nil
	}}))
}

func TestEachCheckPassesAndCanFail(t *testing.T) {
	r := newRig(t)
	report := r.row("a restart", func(n *sandbox.Node) { r.Must(n.RestartPostgres(r.Ctx)) })
	if report.Rows != 10 || report.Restored != 10 || report.Files == 0 || report.CleanStops == 0 || report.SubscriberExtra != 0 {
		t.Errorf("after a restart: %s", report)
	}

	r.row("a crash that nobody announced", func(n *sandbox.Node) {
		old, _ := n.PostmasterPID()
		r.Must(n.KillPostmaster())
		r.awaitReplaced(n, old)
	}, "planned stop", "unlogged table")

	r.row("a fault after which the subscriber silently has a row too many", func(*sandbox.Node) {
		r.p.Excuse()
		r.Must(execute(r.Ctx, r.p.subscriber.dsn(), `INSERT INTO acked VALUES (-1)`))
	}, "subscriber")

	r.p.archive.timeout = 5 * time.Second // from here on something is missing anyway
	report = r.row("a lost segment and a damaged subscriber", func(*sandbox.Node) {
		r.Must(r.p.steps(r.Ctx, step{"delete a row of the subscriber", func(ctx context.Context) error {
			return holds(ctx, r.p.subscriber.dsn(), "it has none",
				`WITH d AS (DELETE FROM acked WHERE id = 1 RETURNING 1) SELECT count(*) = 1 FROM d`)
		}}))
		name, err := value[string](r.Ctx, r.DSN(), switchWAL)
		r.Must(err)
		lost, err := parseSegment(name)
		r.Must(err)
		lost.number++
		r.losing("*" + lost.String())
		r.sql(tenRows, switchWAL)
	}, "archive", "restore", "subscriber")
	if report.Restored >= report.Rows || report.SubscriberLacks == 0 {
		t.Errorf("after a lost segment: %s", report)
	}

	report = r.row("a lost history file and a dead subscriber", func(n *sandbox.Node) {
		r.losing("*.history")
		r.Must(r.p.subscriber.close())
		_, _ = n.Switchover(r.Ctx, n.Name(), "") // the timeline tells
		r.Must(r.p.steps(r.Ctx, step{"wait for the promotion", func(ctx context.Context) error {
			return holds(ctx, r.DSN(), "the timeline is 1", `SELECT pg_walfile_name(pg_current_wal_lsn()) NOT LIKE '00000001%'`)
		}}))
	}, "archive", "restore", "subscriber")
	if !strings.Contains(report.Violations[0], "00000002.history") {
		t.Errorf("the history file is not named: %s", report.Violations[0])
	}
}

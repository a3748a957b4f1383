package cutover

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/internal/sandbox/workload"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) {
	build := []string{"./cmd/regent", "./cmd/regent-keeper"}
	if path, err := etcdtest.Find(etcdtest.V37); err == nil {
		build = append(build, path)
	}
	pgtest.MainIn(m, testbed.Run, build...)
}

const (
	// Debian 12's pgBackRest knows no version after 15.
	oldMajor, newMajor = 13, 15
	tablespace         = "space"
	application        = "app"
)

// cell is a store and a replication mode.
type cell struct {
	store sandbox.StoreKind
	sync  bool
}

// inEveryCell runs a test on both stores in both modes. A plain `go test` runs only the combination usual.
func inEveryCell(t *testing.T, usual cell, test func(*testing.T, cell)) {
	for _, c := range []cell{{sandbox.RaftStore, false}, {sandbox.RaftStore, true}, {sandbox.Etcd3Store, false}, {sandbox.Etcd3Store, true}} {
		t.Run(string(c.store)+map[bool]string{false: "-async", true: "-sync"}[c.sync], func(t *testing.T) {
			if c != usual {
				testset.OnlyAll(t)
			}
			test(t, c)
		})
	}
}

// site is a cluster whose members have a host each.
type site struct {
	testcluster.Kit
	dir   string
	began time.Time

	// These are nil without the production profile.
	profile *production.Profile
	writer  *workload.Writer
}

// newSite has no cluster yet.
func newSite(t testing.TB, within time.Duration) *site {
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	if err := testbed.Refused(); err != nil {
		pgtest.Need(t, err.Error())
	}
	ctx, cancel := context.WithTimeout(t.Context(), within)
	t.Cleanup(cancel)
	return &site{T: t, Ctx: ctx, dir: pgtest.SocketDir(t), began: time.Now()}
}

// options returns timings under which a busy host does not lose a lease.
func (s *site) options(c cell, pgBin string) sandbox.Options {
	return sandbox.Options{
		Bin: filepath.Dir(pgtest.Binary(s.T, "regent")), PGBin: pgBin, Sync: c.sync,
		TTL: 20 * time.Second, LoopWait: time.Second, RetryTimeout: 5 * time.Second,
	}
}

// start brings the cluster up, with the tablespace and the application's role.
func (s *site) start(c cell, o sandbox.Options) {
	place := testbed.Options{Dir: filepath.Join(s.dir, "h"), Cluster: o, Store: c.store}
	if c.store != sandbox.RaftStore {

		if _, err := os.Stat(filepath.Join(o.Bin, c.store.Program())); err != nil {
			pgtest.Need(s.T, "no etcd: scripts/etcd-server.sh builds one")
		}
	}
	raised, err := testbed.New(s.Ctx, place)
	s.Must(err)
	s.Cluster = raised.Cluster
	s.T.Cleanup(func() {
		testcluster.Inspect(s.T, s.Cluster)
		s.Must(raised.Close())
	})
	mount, empty := filepath.Join(s.dir, "volume"), filepath.Join(s.dir, "empty")
	s.Must(errors.Join(os.Mkdir(mount, 0o700), os.Mkdir(empty, 0o500)))
	for _, n := range s.Nodes() {
		s.Must(os.MkdirAll(filepath.Join(volume(n), tablespace), 0o700))
		s.Must(raised.Host(n.Name()).Bind(volume(n), mount))
		for _, other := range s.Nodes() {
			if other != n { // hide the other members' files from this host
				s.Must(raised.Host(n.Name()).Bind(empty, home(other)))
			}
		}
	}
	if s.profile != nil {
		s.profile.Attach(s.Cluster)
	}
	s.Must(s.PowerOn())
	s.whole()
	s.SQL(s.Leader, fmt.Sprintf("CREATE TABLESPACE %s LOCATION '%s'", tablespace, filepath.Join(mount, tablespace)))
	s.SQL(s.Leader, fmt.Sprintf("CREATE ROLE %s LOGIN REPLICATION PASSWORD '%s' IN ROLE postgres", application, s.Password()))
}

// home holds all files of a member, and volume those that its host has at the tablespace's path.
func home(n *sandbox.Node) string   { return filepath.Dir(n.ConfigFile()) }
func volume(n *sandbox.Node) string { return filepath.Join(home(n), "volume") }

// inProduction is a cluster on the short production profile, to which the application writes.
func inProduction(t *testing.T, c cell, major int) *site {
	s := newSite(t, 10*time.Minute)
	pgtest.Tool(t, "pgbackrest", "/usr/bin/pgbackrest")
	o := s.options(c, pgtest.BinDirOf(t, major))
	var err error
	s.profile, err = production.New(s.Ctx, production.Short(), filepath.Join(s.dir, "p"), o.PGBin)
	t.Cleanup(func() { s.Must(s.profile.Close(false)) })
	s.Must(err)
	s.profile.Tablespace, s.profile.Role = tablespace, application
	o.Postgres = s.profile.RestoreMethod()
	s.profile.Configure(&o)
	s.start(c, o)

	s.writer = workload.NewWriter(workload.WriterConfig{
		DSN: asApplication(s.DSN()), Nodes: s.PortNames(), Origin: s.began, Every: 20 * time.Millisecond, Pause: 200 * time.Millisecond,
	})
	ctx, stop := context.WithCancel(s.Ctx)
	var load sync.WaitGroup
	load.Go(func() { _ = s.writer.Run(ctx) }) // writes reports it if the writer has stopped
	t.Cleanup(func() { stop(); load.Wait() })
	s.Must(s.profile.Start(s.Ctx, production.Table{Name: workload.Table, Key: "seq"}))
	s.note("the profile has started")
	return s
}

func asApplication(dsn string) string {
	return strings.Replace(dsn, "//postgres:", "//"+application+":", 1)
}

func (s *site) note(format string, args ...any) {
	s.T.Helper()
	s.T.Logf("%4.0f s: %s", time.Since(s.began).Seconds(), fmt.Sprintf(format, args...))
}

// whole waits until one member leads and all others stream, in synchronous mode one of them as the synchronous standby.
func (s *site) whole() {
	s.T.Helper()
	s.Whole()
	if s.Synchronous() {
		s.Must(s.Leader.AwaitAnswer(s.Ctx, "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'", "1"))
	}
}

func (s *site) expect(n *sandbox.Node, sql, want string) {
	s.T.Helper()
	if got := s.SQL(n, sql); got != want {
		s.T.Errorf("%s answers %q to %s, want %q", n.Name(), got, sql, want)
	}
}

// run runs a program on a member's host, and returns its output and its exit code.
func (s *site) run(n *sandbox.Node, program string, args ...string) (string, int) {
	s.T.Helper()
	var out bytes.Buffer
	cmd := exec.CommandContext(s.Ctx, program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.dir, &out, &out
	cmd.Env = append(os.Environ(), "PGBACKREST_PG1_PATH="+n.DataDir())
	s.Must(n.Machine().Start(cmd))
	if err := cmd.Wait(); err != nil && (s.Ctx.Err() != nil || !errors.As(err, new(*exec.ExitError))) {
		s.T.Fatalf("%s %q: %v\n%s", program, args, err, &out)
	}
	return out.String(), cmd.ProcessState.ExitCode()
}

// regent runs a command on a member's host. It has to exit with the code, and to print want, in which … stands for anything.
func (s *site) regent(n *sandbox.Node, code int, want string, args ...string) string {
	s.T.Helper()
	out, got := s.run(n, pgtest.Binary(s.T, "regent"), append([]string{"-c", n.ConfigFile()}, args...)...)
	s.note("%s$ regent %s\n%s[exit %d]", n.Name(), strings.Join(args, " "), out, got)
	if got != code {
		s.T.Fatalf("want exit code %d", code)
	}
	if !regexp.MustCompile("(?s)" + strings.ReplaceAll(regexp.QuoteMeta(want), "…", ".*")).MatchString(out) {
		s.T.Errorf("it does not say %q", want)
	}
	return out
}

func (s *site) health(n *sandbox.Node, path string) int {
	s.T.Helper()
	req, err := http.NewRequestWithContext(s.Ctx, http.MethodGet, n.RESTURL()+path, nil)
	s.Must(err)
	resp, err := http.DefaultClient.Do(req)
	s.Must(err)
	s.Must(resp.Body.Close())
	return resp.StatusCode
}

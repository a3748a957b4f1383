package web

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/workload"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

const password = "grüße-by-night"

// live is a running cluster whose REST API wants a password.
type live struct {
	testcluster.Kit
}

func start(t testing.TB, o sandbox.Options) *live {
	t.Helper()
	c := testcluster.New(t, o)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	for _, n := range c.Nodes() {
		testcluster.Must(t, n.AmendConfig("restapi:\n", "restapi:\n  authentication: {username: dba, password: "+password+"}\n"))
	}
	testcluster.Must(t, c.PowerOn())
	return &live{testcluster.Kit{Cluster: c, T: t, Ctx: ctx}}
}

// await waits until wrong finds nothing to report. Some of these tests have no cluster.
func await(t testing.TB, wrong func() string) {
	t.Helper()
	k := testcluster.Kit{T: t, Ctx: t.Context(), Timeout: time.Minute}
	k.Eventually("all is as expected", func() error {
		if what := wrong(); what != "" {
			return errors.New(what)
		}
		return nil
	})
}

func (l *live) whole() (primary *sandbox.Node, replicas []*sandbox.Node) {
	l.T.Helper()
	primary = l.Whole()
	return primary, l.Standbys()
}

// write keeps a client inserting; its times count from origin.
func (l *live) write(origin time.Time) *workload.Writer {
	w := workload.NewWriter(workload.WriterConfig{DSN: l.DSN(), Nodes: l.PortNames(), Origin: origin})
	var work sync.WaitGroup
	work.Go(func() {
		if err := w.Run(l.Ctx); err != nil {
			l.T.Error(err)
		}
	})
	l.T.Cleanup(work.Wait)
	l.Must(w.Await(l.Ctx, 20, 0))
	return w
}

// serve runs a program in a directory until the test ends.
func serve(t testing.TB, dir, name string, args ...string) {
	t.Helper()
	cmd := exec.Command(pgtest.Tool(t, name, "/usr/bin/"+name), args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "HOME="+dir, "TMPDIR="+dir, "XDG_CONFIG_HOME="+dir, "XDG_CACHE_HOME="+dir)
	server := &procs.Server{Log: filepath.Join(dir, "log")}
	testcluster.Must(t, server.Start(cmd, (*exec.Cmd).Start))
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%s:\n%s", name, server.Tail(10))
		}
		testcluster.Must(t, server.Kill())
		pgtest.KillIn(t, dir)
	})
}

// get returns status 0 and the error's text if the request fails.
func get(url string) (status int, body string) {
	answer, err := (&http.Client{Timeout: 10 * time.Second}).Get(url)
	if err != nil {
		return 0, err.Error()
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return 0, err.Error()
	}
	return answer.StatusCode, string(text)
}

func answers(t testing.TB, url string, want int) {
	t.Helper()
	await(t, func() string {
		if status, body := get(url); status != want {
			return url + ": " + http.StatusText(status) + " " + body
		}
		return ""
	})
}

package web

import (
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/storetest"
	"github.com/pgregent/regent/internal/lab/procs"
	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/testcluster"
	"github.com/pgregent/regent/internal/lab/workload"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { storetest.Main(m) }

const password = "grüße-by-night"

// live is a running cluster whose REST API wants a password.
type live struct {
	*sandbox.Cluster
	t   testing.TB
	ctx context.Context
}

func start(t testing.TB, o sandbox.Options) *live {
	t.Helper()
	c := testcluster.New(t, o)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	for _, n := range c.Nodes() {
		must(t, n.AmendConfig("restapi:\n", "restapi:\n  authentication: {username: dba, password: "+password+"}\n"))
	}
	must(t, c.PowerOn())
	return &live{c, t, ctx}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// await polls until wrong returns "".
func await(t testing.TB, wrong func() string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for what := wrong(); what != ""; what = wrong() {
		if procs.Pause(ctx, 100*time.Millisecond) != nil {
			t.Fatal(what)
		}
	}
}

// whole waits until one leads and all follow.
func (l *live) whole() (primary *sandbox.Node, replicas []*sandbox.Node) {
	l.t.Helper()
	primary, err := l.AwaitStreaming(l.ctx)
	must(l.t, err)
	for _, n := range l.Nodes() {
		if n != primary {
			replicas = append(replicas, n)
		}
	}
	return primary, replicas
}

// write keeps a client inserting; its times count from origin.
func (l *live) write(origin time.Time) *workload.Writer {
	w := workload.NewWriter(workload.WriterConfig{DSN: l.DSN(), Nodes: l.PortNames(), Origin: origin})
	var work sync.WaitGroup
	work.Go(func() {
		if err := w.Run(l.ctx); err != nil {
			l.t.Error(err)
		}
	})
	l.t.Cleanup(work.Wait)
	must(l.t, w.Await(l.ctx, 20, 0))
	return w
}

func (l *live) regent(n *sandbox.Node, args ...string) string {
	l.t.Helper()
	out, err := exec.CommandContext(l.ctx, pgtest.Binary(l.t, "regent"), append([]string{"-c", n.ConfigFile()}, args...)...).CombinedOutput()
	if err != nil {
		l.t.Fatalf("regent %v: %v\n%s", args, err, out)
	}
	return string(out)
}

// serve runs a program in a directory until the test ends.
func serve(t testing.TB, dir, name string, args ...string) {
	t.Helper()
	cmd := exec.Command(pgtest.Tool(t, name, "/usr/bin/"+name), args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "HOME="+dir, "TMPDIR="+dir, "XDG_CONFIG_HOME="+dir, "XDG_CACHE_HOME="+dir)
	server := &procs.Server{Log: filepath.Join(dir, "log")}
	must(t, server.Start(cmd, (*exec.Cmd).Start))
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%s:\n%s", name, server.Tail(10))
		}
		must(t, server.Kill())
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

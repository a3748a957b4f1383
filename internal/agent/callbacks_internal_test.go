package agent

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// caller is an agent that only runs callbacks. The scripts record their arguments when they begin and end.
type caller struct {
	*testing.T
	a   *Agent
	dir string
	ctx context.Context
}

func newCaller(t *testing.T) *caller {
	t.Helper()
	dir := t.TempDir()
	c := &caller{T: t, dir: dir}
	// What a script does first is in the file of its event's name.
	text := "#!/bin/sh\ncd " + dir + "\necho $1 >>told\n[ ! -e $1 ] || . ./$1\necho $1 done >>told\n"
	if err := os.WriteFile(filepath.Join(dir, "script"), []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	cfg := pgmgr.Config{
		Name: "pg01", BinDir: dir, DataDir: filepath.Join(dir, "data"), RunDir: filepath.Join(dir, "run"), Port: 5432,
		Callbacks: map[string]string{},
		Superuser: pgmgr.Credentials{Username: "postgres"}, Replication: pgmgr.Credentials{Username: "replicator"},
	}
	for _, on := range []string{fsm.OnStart, fsm.OnStop, fsm.OnReload, fsm.OnRoleChange} {
		cfg.Callbacks[on] = filepath.Join(dir, "script")
	}
	k := NewKeeper(keeper.LaunchConfig{}, log)
	pg, err := pgmgr.New(cfg, k, log)
	if err != nil {
		t.Fatal(err)
	}
	c.a = &Agent{opt: Options{Postgres: pg, Keeper: k, Scope: "demo", Peers: http.DefaultClient}, log: log, mail: newMailbox(),
		fatal: make(chan error, 1)}
	ctx, end := context.WithCancel(context.Background())
	t.Cleanup(func() { end(); c.a.work.Wait() })
	c.ctx = ctx
	return c
}

// does sets what the script of an event does.
func (c *caller) does(on, what string) {
	c.Helper()
	if err := os.WriteFile(filepath.Join(c.dir, on), []byte(what), 0o644); err != nil {
		c.Fatal(err)
	}
}

func (c *caller) call(act fsm.Call) {
	c.a.startCall(c.ctx, fsm.Ordered{Action: act}, act)
}

// told is what scripts have said, in one line.
func (c *caller) told() string {
	text, err := os.ReadFile(filepath.Join(c.dir, "told"))
	if err != nil && !os.IsNotExist(err) {
		c.Fatal(err)
	}
	return strings.ReplaceAll(strings.TrimSpace(string(text)), "\n", ", ")
}

// await waits until the scripts have said so much.
func (c *caller) await(want string) {
	c.Helper()
	for deadline := time.Now().Add(20 * time.Second); c.told() != want; routines.Pause(c.ctx, 2*time.Millisecond) {
		if time.Now().After(deadline) {
			c.Fatalf("told %q, want %q", c.told(), want)
		}
	}
}

func TestOneCallbackRunsAtATime(t *testing.T) {
	const hang, slow = "exec sleep 1000", "sleep 0.3"
	for name, x := range map[string]struct{ first, does, second, told string }{
		"a newer one ends it":          {fsm.OnStart, hang, fsm.OnRoleChange, "on_start, on_role_change, on_role_change done"},
		"on_stop may finish":           {fsm.OnStop, slow, fsm.OnStart, "on_stop, on_stop done, on_start, on_start done"},
		"on_stop may not take forever": {fsm.OnStop, hang, fsm.OnStart, "on_stop, on_start, on_start done"},
		"on_reload runs beside it": {fsm.OnStart, "while [ ! -s on_reload ]; do sleep 0.01; done", fsm.OnReload,
			"on_start, on_reload, on_reload done, on_start done"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCaller(t)
			c.does(x.first, x.does)
			c.call(fsm.Call{On: x.first, Role: "primary"})
			c.await(x.first)
			c.call(fsm.Call{On: x.second, Role: "replica"})
			if x.second == fsm.OnReload {
				c.await("on_start, on_reload, on_reload done")
				c.does(fsm.OnReload, "true")
			}
			c.a.work.Wait()
			if got := c.told(); got != x.told {
				t.Errorf("told %q, want %q", got, x.told)
			}
		})
	}
}

func TestOnStopFinishesWithoutTheAgent(t *testing.T) {
	c := newCaller(t)
	c.does(fsm.OnStop, "while [ -e script ] && [ ! -e go ]; do sleep 0.01; done; echo removing")
	ctx, exit := context.WithCancel(c.ctx)
	act := fsm.Call{On: fsm.OnStop, Role: "primary"}
	c.a.startCall(ctx, fsm.Ordered{Action: act}, act)
	c.await("on_stop")
	exit()
	c.a.work.Wait()
	c.does("go", "")
	c.await("on_stop, on_stop done")
}

func TestAPrimarysCallbackComesAfterTheKeepers(t *testing.T) {
	c := newCaller(t)
	c.a.opt.Scope, c.a.opt.Keeper.told.KeeperPID = t.Name(), os.Getpid()
	c.does(fsm.OnStop, "sleep 0.2")
	farewell := exec.Command(filepath.Join(c.dir, "script"), fsm.OnStop, "demoted", t.Name())
	farewell.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := farewell.Start(); err != nil {
		t.Fatal(err)
	}
	for c.told() == "" && routines.Pause(c.ctx, time.Millisecond) {
	}
	c.call(fsm.Call{On: fsm.OnStart, Role: "primary"})
	c.a.work.Wait()
	_ = farewell.Wait() // on a slow host it is killed
	if got := c.told(); !strings.HasSuffix(got, "on_start, on_start done") {
		t.Errorf("told %q", got)
	}
}

// Scripts that were written for Patroni 3 expect "master" for a primary.
func TestScriptsAreToldRolesInTheWordsOfTheirVersion(t *testing.T) {
	for compat, want := range map[string]string{"": "primary", "4.1": "primary", "3.0.4": "master"} {
		c := newCaller(t)
		c.a.opt.Compat = compat
		c.does(fsm.OnRoleChange, "echo $2 >>told")
		c.call(fsm.Call{On: fsm.OnRoleChange, Role: "primary"})
		c.a.work.Wait()
		if got := c.told(); got != "on_role_change, "+want+", on_role_change done" {
			t.Errorf("with compat %q: told %q", compat, got)
		}
	}
}

// The former primary is busy, and late with one of its answers: its script may still run.
func TestTheNewPrimarysScriptWaitsForTheOldOnes(t *testing.T) {
	c := newCaller(t)
	var asked atomic.Int32
	former := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		n := asked.Add(1)
		if n == 2 {
			<-r.Context().Done() // the client times out
			return
		}
		if c.told() != "" {
			t.Errorf("the script began before the answer %d", n)
		}
		_, _ = fmt.Fprintf(rw, `{"regent": {"calling": %v}}`, n < 4) // the client may be gone
	}))
	defer former.Close()
	c.call(fsm.Call{On: fsm.OnRoleChange, Role: "primary", After: &fsm.PeerAddr{Name: "pg02", APIURL: former.URL}, Patience: 20 * time.Second})
	c.a.work.Wait()
	if got := c.told(); got != "on_role_change, on_role_change done" || asked.Load() != 4 {
		t.Errorf("told %q after %d questions", got, asked.Load())
	}
}

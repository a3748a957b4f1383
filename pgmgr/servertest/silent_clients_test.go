package servertest

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// silentClients connect, and fall silent at once, in their first message, after asking for TLS, and after naming their user.
func (n *node) silentClients() {
	tls, _ := (&pgproto3.SSLRequest{}).Encode(nil)
	login, _ := (&pgproto3.StartupMessage{ProtocolVersion: 3 << 16, Parameters: map[string]string{"user": "postgres"}}).Encode(nil)
	for _, first := range [][]byte{nil, login[:6], tls, login} {
		if conn, err := net.DialTimeout("tcp", n.upstream().Addr(), time.Second); err == nil { // else the server is gone
			n.t.Cleanup(func() { _ = conn.Close() })
			_, _ = conn.Write(first)
		}
	}
}

func (n *node) refusesLogins() error {
	if _, err := n.trySQL("SELECT 1"); pgmgr.SQLCode(err) != pgmgr.CodeCannotConnectNow {
		return errors.Join(errors.New("not yet"), err)
	}
	return nil
}

// A frozen session keeps the postmaster from recovering until the clients have connected.
func TestClientsThatNeverLogInHoldUpNoCrashRecovery(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	a.param("authentication_timeout", "600")
	held, err := a.startPrimary().session()
	a.must("log in", err)
	defer pgmgr.HangUp(held)
	ctx, cancel := context.WithCancel(a.ctx())
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel()
	postmaster := a.observe().PID
	watch.Go(func() { a.WatchSilentClients(ctx, postmaster) })

	a.must("freeze the session", syscall.Kill(int(held.PID()), syscall.SIGSTOP))
	pgmgr.SignalProcess(a.Config(), pgproc.KindCheckpointer, syscall.SIGKILL)
	a.eventually("the crash is noticed", a.refusesLogins)
	a.silentClients()
	a.eventually("the clients have their backends", a.refusesLogins)
	pgproc.Process{PID: int(held.PID())}.Terminate()
	a.eventually("the server has recovered", func() error {
		_, err := a.trySQL("SELECT 1")
		return err
	})
}

// A frozen session holds the shutdown open until the clients have connected. More keep coming until it is over.
func TestClientsThatNeverLogInHoldUpNoStop(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	for _, mode := range []keeper.StopMode{keeper.StopFast, keeper.StopImmediate} {
		a := newNode(t, "a")
		a.param("authentication_timeout", "600")
		held, err := a.startPrimary().session()
		a.must("log in", err)
		defer pgmgr.HangUp(held)
		a.silentClients()
		a.must("freeze the session", syscall.Kill(int(held.PID()), syscall.SIGSTOP))
		a.signal(syscall.SIGINT)
		a.eventually("the shutdown has begun", a.refusesLogins)
		a.silentClients()
		a.eventually("the clients have their backends", a.refusesLogins)
		pgproc.Process{PID: int(held.PID())}.Terminate()

		ctx, cancel := context.WithTimeout(a.ctx(), time.Minute)
		var flow sync.WaitGroup
		flow.Go(func() {
			for routines.Wait(ctx, 50*time.Millisecond) == nil {
				a.silentClients()
			}
		})
		err = a.Stop(ctx, pgmgr.StopOptions{Mode: mode})
		cancel()
		flow.Wait()
		a.must("stop in mode "+string(mode), err)
		log, err := os.ReadFile(a.Config().LogFile())
		a.must("read the log", err)
		if mode == keeper.StopFast && (a.observe().Data.ControlState != pgdata.StateShutDown || strings.Contains(string(log), "abnormal")) {
			t.Errorf("the shutdown was not clean:\n%s", log)
		}
	}
}

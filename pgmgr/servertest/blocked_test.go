package servertest

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

func TestALockThatHoldsUpTheAgentIsNoFaultOfTheServer(t *testing.T) {
	t.Parallel()
	for catalog, want := range map[string]string{"pg_class": "holds a lock on pg_class", "pg_authid": "a lock on a shared catalog"} {
		t.Run(catalog, func(t *testing.T) {
			if catalog == "pg_authid" {
				testset.OnlyAll(t)
			}
			t.Parallel()
			a := newNode(t, "a").startPrimary()
			a.Close(a.ctx()) // sessions that are open already would work
			holder, err := a.session()
			a.must("log in", err)
			defer pgmgr.HangUp(holder)
			_, err = holder.Exec(a.ctx(), "BEGIN; LOCK pg_catalog."+catalog).ReadAll()
			a.must("lock", err)

			admitted := make(chan pgmgr.Admission)
			go func() { admitted <- a.ProbeSession(a.ctx()) }()
			if st := a.observe(); !st.Blocked || !st.Refused || st.Hung || !strings.Contains(st.Why, want) {
				t.Errorf("observed %+v", st)
			}
			if got := <-admitted; got.Fault != "" || !strings.Contains(got.Blocked, want) {
				t.Errorf("the login probe says %+v", got)
			}
			for range 4 * pgmgr.PendingLogins {
				ctx, cancel := context.WithTimeout(a.ctx(), 30*time.Millisecond)
				a.wantClass("a login", a.Checkpoint(ctx), pgmgr.ErrUnavailable)
				cancel()
			}
			if left := pgproc.OfKind(pgproc.OfServer(a.Config().DataDir), pgproc.KindClient); len(left) > 1+2*pgmgr.PendingLogins {
				t.Errorf("abandoned logins use up the connections: %v", left)
			}
			pgmgr.HangUp(holder)
			if st := a.observe(); !st.Ready || st.Blocked {
				t.Errorf("after the lock: %+v", st)
			}
		})
	}
}

func TestAServerIsObservedAndReloadedWhileItsKeeperDoesNotRun(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	ks, err := a.k.Status(a.ctx())
	a.must("ask the keeper", err)
	a.must("suspend the keeper", syscall.Kill(ks.KeeperPID, syscall.SIGSTOP))
	defer func() { a.must("resume the keeper", syscall.Kill(ks.KeeperPID, syscall.SIGCONT)) }()
	if st := a.observe(); !st.Ready || st.PID != ks.PID {
		t.Errorf("observed %+v", st)
	}
	a.must("reload", a.SignalReload(a.ctx()))
}

// Nobody can log in to any database, because a shared catalog is damaged.
func TestARefusalByPgHbaIsNoSignOfWork(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	hba := filepath.Join(a.Config().RunDir, "hba")
	a.must("make a directory", os.MkdirAll(filepath.Dir(hba), 0o700))
	a.must("write the rules", os.WriteFile(hba, []byte("local postgres all trust\nhost postgres all all trust\n"), 0o600))
	a.param("hba_file", hba)
	file := a.startPrimary().sql("SELECT pg_relation_filepath('pg_database')")
	a.stop()
	a.must("damage it", os.WriteFile(a.Config().DataPath(file), bytes.Repeat([]byte{0xff}, 8192), 0o600))
	a.must("start", a.Start(a.ctx(), pgmgr.StartOptions{Grant: longGrant()}))
	if got := a.ProbeSession(a.ctx()); got.Fault == "" {
		t.Errorf("a server that admits nobody has no fault: %+v", got)
	}
}

package keeper_test

import (
	"fmt"
	"os"
	"strconv"
	"syscall"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// detach starts a standby with a logging collector, and has it leave a shell script running, as Spilo's major upgrade
// does. The script begins when begin is called. It keeps the collector's pipe open.
func (w *world) detach(script string) (pid int, begin func()) {
	w.t.Helper()
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			w.t.Fatal(err)
		}
	}
	write(w.data+"/postgresql.auto.conf", "logging_collector = on\n")
	write(w.run+"/script", fmt.Sprintf("PATH=%s:$PATH; (until test -e begin; do sleep 0.01; done; %s) & printf $! >pid",
		pgtest.BinDir(w.t), script))
	w.standby()
	w.start(nil)
	s := w.session()
	pid, err := strconv.Atoi(s.must("copy (select where false) to program 'setsid sh " + w.run + "/script'; select pg_read_file('pid')"))
	if err != nil {
		w.t.Fatal(err)
	}
	return pid, func() { write(w.data+"/begin", "") }
}

func TestADetachedProgramSurvivesOnlyACleanStop(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	for mode, survives := range map[keeper.StopMode]bool{keeper.StopFast: true, keeper.StopImmediate: false, keeper.StopKill: false} {
		t.Run(string(mode), func(t *testing.T) {
			w := newWorld(t)
			pid, begin := w.detach("true")
			if err := w.k.Stop(w.ctx(), mode); err != nil {
				t.Fatal(err)
			}
			w.next(keeper.ServerDown)
			if gone(pid) == survives {
				t.Errorf("the program is gone: %v", gone(pid))
			}
			w.start(nil)
			begin()
		})
	}
}

func TestADetachedProgramMayRestartTheServer(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	w := newWorld(t)
	pid, begin := w.detach("pg_ctl restart -s -D . -l restart.log; exec sleep 1000")
	begin()
	w.next(keeper.ServerDown)
	w.session().close()
	st, err := w.k.Adopt(w.ctx(), 0)
	if err != nil {
		t.Fatal(err)
	}
	signalPID(t, st.PID, syscall.SIGINT)
	w.next(keeper.ServerDown)
	signalPID(t, pid, syscall.SIGKILL) // fails if the program has ended with either server
}

package keeper_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// setStopCallback has the keeper run a script when the server ends without an agent. It returns the file that the script writes.
func (w *world) setStopCallback(script string) string {
	w.t.Helper()
	said := filepath.Join(w.run, "said")
	deleted := filepath.Join(w.run, "deleted")
	err := w.k.Promise(w.ctx(), &keeper.Command{Args: []string{"/bin/sh", "-c", script, "callback", said}, Env: os.Environ(), Dir: deleted})
	if err != nil {
		w.t.Fatal(err)
	}
	return said
}

func (w *world) awaitText(file, want string) {
	w.t.Helper()
	w.eventually("the script says "+want, func() error {
		text, err := os.ReadFile(file)
		if err == nil && strings.TrimSpace(string(text)) != want {
			err = fmt.Errorf("it said %q", text)
		}
		return err
	})
}

// The virtual IP must be gone before another member leads. So the script does not wait for the server to stop, and
// survives when the server's remaining processes are killed.
func TestTheScriptOfAStopNeitherWaitsForTheServerNorEndsWithIt(t *testing.T) {
	for _, agent := range []string{"gone", "hanging"} {
		t.Run(agent, func(t *testing.T) {
			if agent == "gone" { // the gate has the hanging one
				testset.OnlyAll(t)
			}
			w := newWorld(t)
			g := grant(1, 3*time.Second, time.Second)
			st := w.start(&g)
			said := w.setStopCallback(fmt.Sprintf(`kill -0 %[1]d || exit; while kill -0 %[1]d; do :; done; sleep 0.2; echo done >"$1"`, st.PID))
			lingering := w.session()
			lingering.must(`select 1`)
			signalPID(t, lingering.pid, syscall.SIGSTOP)
			if agent == "gone" {
				if err := w.k.Close(); err != nil {
					t.Fatal(err)
				}
			}
			w.awaitText(said, "done")
		})
	}
}

// An agent that hung for a while does not set the callback again.
func TestTheScriptOfAStopIsRunForEachServer(t *testing.T) {
	w := newWorld(t)
	said := w.setStopCallback(`echo said >>"$1"`)
	for i, want := range []string{"said", "said\nsaid"} {
		g := grant(events.Revision(i+1), 3*time.Second, time.Second)
		w.start(&g)
		w.awaitText(said, want)
		w.eventually("the server is down", func() error {
			st, err := w.k.Status(w.ctx())
			if err == nil && st.Alive {
				err = fmt.Errorf("pid %d lives", st.PID)
			}
			return err
		})
	}
}

func TestABackgroundJobOfTheScriptOutlivesTheServer(t *testing.T) {
	testset.OnlyAll(t)
	w := newWorld(t)
	said := w.setStopCallback(`(while [ -d "${1%/*}" ] && [ ! -e "$1" ]; do sleep 0.01; done; echo done >"$1") &`)
	g := grant(1, 3*time.Second, time.Second)
	w.start(&g)
	lingering := w.session()
	lingering.must(`select 1`)
	signalPID(t, lingering.pid, syscall.SIGSTOP)
	if err := errors.Join(w.k.WaitDown(w.ctx()), os.WriteFile(said, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	w.awaitText(said, "done")
}

package patronictl_test

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/internal/cli/clitest"
)

// removeAll answers the prompts without a final line break, as a script for patronictl may.
func removeAll(w *clitest.World, during clitest.Meanwhile, code int, told, left string) {
	w.T.Helper()
	var out bytes.Buffer
	w.Program = "patronictl"
	in := io.MultiReader(during, strings.NewReader("demo\nYes I am aware\npg00"))
	if got := clitest.Execute(w.T.Context(), w.Env(in, &out, &out), []string{"remove", "demo"}); got != code || !strings.Contains(out.String(),
		told) || w.Keys() != left {
		w.T.Errorf("exit %d, left %s:\n%s", got, w.Keys(), &out)
	}
}

func TestRemovalLeavesTheKeyInWhichALeaderBelieves(t *testing.T) {
	w := clitest.New(t)
	if _, err := w.Client.Grant(t.Context(), "L1", time.Hour); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Client.Commit(t.Context(), dcs.Txn{Writes: []dcs.Write{
		{Key: "leader", Value: []byte("pg00"), Lease: "L1"}, {Key: "members/pg00", Value: []byte(`{"regent":"1"}`), Lease: "L1"},
	}}); err != nil {
		t.Fatal(err)
	}
	removeAll(w, func() {}, 0, "end with their leases", "[leader members/pg00]")
}

func TestRemovalStopsForALeaderThatWasNotNamed(t *testing.T) {
	w := clitest.New(t)
	removeAll(w, func() { w.Set("leader pg01") }, 1, "pg01 has become the leader", w.Keys())
}

func TestRemovalCanBeRepeatedAfterALostAnswer(t *testing.T) {
	w := clitest.New(t)
	w.Set(`config {"synchronous_mode":true}`)
	w.Set(`sync {"leader":"pg00"}`)
	lose := func() { w.Store.Inject(mem.Fault{Client: "ctl", Op: mem.OpCommit, Kind: mem.LoseReply}) }
	removeAll(w, lose, 1, "Repeat the command", "[leader members/pg00 members/pg01]")
	removeAll(w, func() {}, 0, "", "[]")
}

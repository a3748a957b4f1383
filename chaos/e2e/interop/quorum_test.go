package interop

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// quorumStory is a test of quorum mode with two kinds of agent. n1 is of one kind, and n2 and n3 are of the other.
type quorumStory struct{ *story }

// Regent shares quorum mode with its latest release, and with Patroni if the one in PATH has that mode. Each kind of leader switches
// over to the other, is killed under a writer, and rejoins. No acknowledged row is lost.
func TestQuorumModeInMixedClusters(t *testing.T) {
	testset.OnlyAll(t)
	testcluster.Parallel(t)
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	others := []sandbox.Program{sandbox.Former}
	if patroniHasQuorumMode(t) {
		others = append(others, p)
	}
	for _, x := range others {
		for _, members := range [][]sandbox.Program{{x, r, r}, {r, x, x}} {
			t.Run(lettersOf(members), func(t *testing.T) {
				testcluster.Parallel(t)
				c, ctx := newStory(t, "etcd3", members)
				quorumStory{&story{Cluster: c, t: t, ctx: ctx, layout: "etcd3 " + lettersOf(members) + " quorum"}}.play()
			})
		}
	}
}

func (w quorumStory) play() {
	w.bootstrap()
	single := w.Nodes()[0]
	w.act("quorum mode on", func() error {
		if err := single.PatchConfig(w.ctx, `{"synchronous_mode":"quorum"}`); err != nil {
			return err
		}
		w.load = w.Load(w.ctx)
		return w.protected(single)
	})
	w.handTo(w.leastSynchronous())
	w.handTo(single)
	w.kill() // the survivors are of one kind
	w.kill() // and now of both
	figures, err := w.load.End(w.ctx)
	w.t.Logf("%s: %s", w.layout, figures)
	if err != nil || figures.Lost != 0 {
		w.t.Errorf("%d acknowledged rows are lost: %v", figures.Lost, err)
	}
	w.sound()
}

// leastSynchronous returns a standby of n1, if possible one that commits don't wait for.
func (w quorumStory) leastSynchronous() *sandbox.Node {
	w.t.Helper()
	names, err := w.Nodes()[0].Ask(w.ctx, "SHOW synchronous_standby_names")
	if err != nil {
		w.t.Fatal(err)
	}
	if strings.Contains(names, "n3") {
		return w.Nodes()[1]
	}
	return w.Nodes()[2]
}

// protected waits until all members follow that leader, the sync key has its final form, and rows are acknowledged.
func (w quorumStory) protected(leader *sandbox.Node) error {
	if now := w.leader(); now != leader {
		return fmt.Errorf("%s leads, not %s", now.Name(), leader.Name())
	}
	quorum := `"quorum":1`
	if leader.Program() == r && (w.Nodes()[0].Program() == p || w.Nodes()[1].Program() == p) {
		quorum = `"quorum":0` // a Patroni's vote is not binding
	}
	if _, err := w.AwaitKeys(w.ctx, has("sync", `"leader":"`+leader.Name()+`"`, quorum, `"sync_standby":"n`)); err != nil {
		return err
	}
	return w.load.Await(w.ctx, 100, w.load.Now())
}

func (w quorumStory) handTo(to *sandbox.Node) {
	w.t.Helper()
	from, since := w.leader(), w.load.Now()
	w.act(fmt.Sprintf("switchover to %s (%s)", to.Program(), to.Name()), func() error {
		err := w.use(tool{"regent", w.Regent, from}, []string{`Successfully switched over to "` + to.Name() + `"`},
			"switchover", "demo", "--leader", from.Name(), "--candidate", to.Name(), "--force")
		if err = w.refusal(err); err != nil {
			return err
		}
		err = w.protected(to)
		w.note = fmt.Sprintf("no row for %.1f s", w.load.Gap(since).Seconds())
		return err
	})
}

func (w quorumStory) kill() {
	w.t.Helper()
	old := w.leader()
	var successor *sandbox.Node
	w.act(fmt.Sprintf("SIGKILL of %s's host", old.Program()), func() error {
		err := old.KillNode()
		if err == nil {
			err = w.load.Await(w.ctx, 100, w.load.Now()+time.Second)
		}
		if err == nil {
			successor, err = w.AwaitPrimary(w.ctx)
		}
		return err
	})
	w.act(fmt.Sprintf("%s rejoins", old.Program()), func() error {
		if err := old.PowerOn(); err != nil {
			return err
		}
		return w.protected(successor)
	})
}

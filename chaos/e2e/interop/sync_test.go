package interop

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

// syncStory is a test of a mixed cluster in synchronous mode. n1 and n2 run different agents, and take turns as primary
// and synchronous standby. n3 streams too, but is tagged nosync and must never become leader.
type syncStory struct{ *story }

// In synchronous mode, Patroni and Regent understand each other's /sync key. The leader makes the other member its
// synchronous standby. Either command switches over to that standby. When the primary's node is killed under a writer,
// only that standby takes over. No acknowledged row is lost. `make test-all` runs all cases, and a plain `go test` a short
// form of the first.
func TestSynchronousModeInMixedClusters(t *testing.T) {
	layouts := []struct {
		store   string
		members []sandbox.Program
	}{
		{"etcd3", []sandbox.Program{p, r, r}},
		{"etcd3", []sandbox.Program{r, p, p}},
		{"consul", []sandbox.Program{r, p, p}},
		{"consul", []sandbox.Program{p, r, r}},
	}
	for i, s := range layouts {
		layout := lettersOf(s.members) + " sync"
		t.Run(s.store+"-"+strings.ReplaceAll(layout, " ", "-"), func(t *testing.T) {
			if i > 0 {
				testset.OnlyAll(t)
			}
			testcluster.Parallel(t)
			if testing.Short() {
				t.Skip("takes a minute: real clusters are left out of -short")
			}
			c, ctx := newStory(t, s.store, s.members)
			addTo(t, c.Nodes()[2].ConfigFile(), "\ntags:\n  nosync: true\n")
			w := syncStory{&story{Cluster: c, t: t, ctx: ctx, layout: s.store + " " + layout}}
			w.play()
		})
	}
}

func (w syncStory) play() {
	w.bootstrap()
	tools := w.tools()
	w.act("synchronous mode on, by "+tools[1].name, func() error {
		if err := w.use(tools[1], nil, "edit-config", "demo", "--force", "--quiet", "-s", "synchronous_mode=true"); err != nil {
			return err
		}
		return w.paired()
	})
	w.load = w.Load(w.ctx)
	if err := w.load.Await(w.ctx, 100, w.load.Now()); err != nil {
		w.t.Fatal(err)
	}
	w.refused(tools)
	if !testset.Extra(w.t, "every command each way") {
		w.exchange(tools[0])
		w.kill()
	} else {
		for _, t := range tools { // each command, each way
			w.exchange(t)
			w.exchange(t)
		}
		w.kill()
		w.kill()
		w.off(tools[0])
	}
	figures, err := w.load.End(w.ctx)
	w.t.Logf("%s: %s", w.layout, figures)
	if err != nil {
		w.t.Error(err)
	}
	if figures.Lost != 0 {
		w.t.Errorf("%d acknowledged rows are lost", figures.Lost)
	}
	w.sound()
}

// pair returns the current leader and the member that should be its synchronous standby.
func (w syncStory) pair() (leader, standby *sandbox.Node) {
	w.t.Helper()
	leader = w.leader()
	switch nodes := w.Nodes(); leader {
	case nodes[0]:
		return leader, nodes[1]
	case nodes[1]:
		return leader, nodes[0]
	}
	w.t.Fatalf("%s leads, which no synchronous standby was", leader.Name())
	return nil, nil
}

// syncData is Regent's own field of the sync key.
var syncData = regexp.MustCompile(`,"regent_data":\{("\w+":\{"id":"\w+","lsn":\d+\},?)+\}`)

// paired waits until the other agent's member is the synchronous standby, both in the leader's sync key and in the
// output of both commands.
func (w syncStory) paired() error {
	leader, standby := w.pair()
	want := fmt.Sprintf(`{"leader":"%s","sync_standby":"%s"}`, leader.Name(), standby.Name())
	if leader.Program() == r || patroniHasQuorumMode(w.t) {
		want = fmt.Sprintf(`{"leader":"%s","quorum":0,"sync_standby":"%s"}`, leader.Name(), standby.Name())
	}
	_, err := w.AwaitKeys(w.ctx, func(keys map[string]string) error {
		if syncData.ReplaceAllString(keys["sync"], "") != want {
			return fmt.Errorf("/sync is %s, not %s", keys["sync"], want)
		}
		return nil
	})
	for _, t := range w.tools() {
		err = errors.Join(err, w.listed(t, standby))
	}
	w.note = fmt.Sprintf("%s's synchronous standby is %s (%s)", leader.Program(), standby.Program(), standby.Name())
	return err
}

// listed checks that a command shows exactly this member as the synchronous standby.
func (w syncStory) listed(t tool, standby *sandbox.Node) error {
	out, err := t.run(w.ctx, t.at, "list", "demo", "--format", "json")
	var members []struct{ Member, Role string }
	if err == nil {
		err = json.Unmarshal([]byte(out), &members)
	}
	if err != nil || len(members) != len(w.Nodes()) {
		return fmt.Errorf("list by %s: %w: %s", t.name, err, out)
	}
	for _, m := range members {
		if (m.Role == "Sync Standby") != (m.Member == standby.Name()) {
			err = errors.Join(err, fmt.Errorf("%s lists %s as %s", t.name, m.Member, m.Role))
		}
	}
	return err
}

// refused checks that a switchover to any member but the synchronous standby is refused.
func (w syncStory) refused(tools []tool) {
	leader, async := w.leader(), w.Nodes()[2]
	for _, t := range tools {
		w.act("switchover to the asynchronous member by "+t.name, func() error {
			out, _ := t.run(w.ctx, t.at, "switchover", "demo", "--leader", leader.Name(), "--candidate", async.Name(), "--force")
			const reason = "candidate name does not match with sync_standby"
			if strings.Contains(out, "Successfully") || !strings.Contains(out, reason) {
				return fmt.Errorf("it was not refused with %q: %s", reason, out)
			}
			if now := w.leader(); now != leader {
				return fmt.Errorf("%s leads", now.Name())
			}
			w.note = "refused"
			return nil
		})
	}
}

// exchange switches over to the synchronous standby, and has the former primary become one.
func (w syncStory) exchange(t tool) {
	w.t.Helper()
	from, to := w.pair()
	w.act(fmt.Sprintf("switchover to the synchronous standby (%s) by %s", to.Program(), t.name), func() error {
		err := w.use(t, []string{`Successfully switched over to "` + to.Name() + `"`},
			"switchover", "demo", "--leader", from.Name(), "--candidate", to.Name(), "--force")
		if err = w.refusal(err); err != nil {
			return err
		}
		if now := w.leader(); now != to {
			return fmt.Errorf("%s leads, not %s", now.Name(), to.Name())
		}
		return w.paired()
	})
}

// kill kills the primary's node during commits. The synchronous standby must take over, not n3. The old primary rejoins
// as the new synchronous standby.
func (w syncStory) kill() {
	w.t.Helper()
	old, heir := w.pair()
	from := w.load.Now()
	w.act(fmt.Sprintf("SIGKILL of the primary's host (%s), %s is synchronous", old.Program(), heir.Program()), func() error {
		if err := w.load.Await(w.ctx, 100, from); err != nil { // earlier commits may not have waited for a standby
			return err
		}
		from = w.load.Now()
		if err := old.KillNode(); err != nil {
			return err
		}
		if err := w.load.Await(w.ctx, 100, from+time.Second); err != nil {
			return err
		}
		w.note = fmt.Sprintf("%s (%s) took over", heir.Program(), heir.Name())
		return w.onlyLed(from, heir, old)
	})
	w.act(fmt.Sprintf("%s rejoins and is synchronous", old.Program()), func() error {
		if err := old.PowerOn(); err != nil {
			return err
		}
		if now := w.leader(); now != heir {
			return fmt.Errorf("%s leads", now.Name())
		}
		return w.paired()
	})
}

// onlyLed checks that only these two members have been primary since then, and that heir is primary now.
func (w syncStory) onlyLed(since time.Duration, heir, old *sandbox.Node) error {
	var led []string
	for _, s := range append(w.load.Watcher.Spans(), w.load.Spans()...) {
		if s.Role == workload.Primary && s.LastAnswered > since && s.Node != old.Name() {
			led = append(led, s.Node)
			if s.Node != heir.Name() {
				return fmt.Errorf("%s led: %s", s.Node, s)
			}
		}
	}
	if len(led) == 0 {
		return fmt.Errorf("nobody saw %s lead", heir.Name())
	}
	return nil
}

// off turns synchronous mode off, and checks that the sync key is deleted and commits no longer wait.
func (w syncStory) off(t tool) {
	w.act("synchronous mode off, by "+t.name, func() error {
		err := w.use(t, nil, "edit-config", "demo", "--force", "--quiet", "-s", "synchronous_mode=null")
		if err == nil {
			_, err = w.AwaitKeys(w.ctx, func(keys map[string]string) error {
				if value, ok := keys["sync"]; ok {
					return fmt.Errorf("/sync is %s", value)
				}
				return nil
			})
		}
		if err == nil {
			err = w.leader().AwaitSetting(w.ctx, "synchronous_standby_names", "")
		}
		return err
	})
}

// With two synchronous standbys, each agent names both and takes over from the other. No member takes over before the
// lease has ended.
func TestTwoSynchronousStandbysInAMixedCluster(t *testing.T) {
	testcluster.Parallel(t)
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	testset.OnlyAll(t)
	for _, members := range [][]sandbox.Program{{p, r, r}, {r, p, p}} {
		layout := "etcd3 " + lettersOf(members) + " two sync"
		t.Run(lettersOf(members), func(t *testing.T) {
			testcluster.Parallel(t)
			c, ctx := newStory(t, "etcd3", members)
			w := &story{Cluster: c, t: t, ctx: ctx, layout: layout}
			w.bootstrap()
			old := w.leader()
			w.act("two synchronous standbys", func() error {
				if err := old.PatchConfig(ctx, `{"synchronous_mode":true,"synchronous_node_count":2}`); err != nil {
					return err
				}
				_, err := c.AwaitKeys(ctx, has("sync", `"sync_standby":"n2,n3"`))
				return err
			})
			load := c.Load(ctx)
			if err := errors.Join(load.Await(ctx, 100, load.Now()), old.KillNode()); err != nil {
				t.Fatal(err)
			}
			killed := load.Now()
			if err := load.Await(ctx, 100, killed); err != nil || load.Now()-killed < c.TTL()/2 {
				t.Errorf("writes are acknowledged again after %s: %v", load.Now()-killed, err)
			}
			if figures, err := load.End(ctx); err != nil || figures.Lost != 0 {
				t.Errorf("%s: %v", figures, err)
			}
		})
	}
}

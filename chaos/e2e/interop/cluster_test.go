package interop

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// story is a test of one mixed cluster, in steps called acts. Each act becomes a line of the table that `make test-all`
// prints.
type story struct {
	*Cluster
	t      *testing.T
	ctx    context.Context
	layout string
	load   *Load
	note   string // on the result of the running act
}

// tabled adds a line to the table that `make test-all` prints. It does so only if that has named a
// directory for the table's parts.
func tabled(t *testing.T, part, line string) {
	t.Helper()
	if dir := os.Getenv("REGENT_INTEROP_TABLE"); dir != "" {
		addTo(t, filepath.Join(dir, strings.ReplaceAll(part, " ", "-")), line+"\n")
	}
}

const (
	p = sandbox.Patroni
	r = sandbox.Regent
)

// stories lists the combinations of members and stores. A plain `go test` runs the first, and `make
// test-all` runs all.
var stories = []struct {
	store   string
	members []sandbox.Program
}{
	{"etcd3", []sandbox.Program{p, r, r}},
	{"consul", []sandbox.Program{r, p, p}},
	{"etcd3", []sandbox.Program{r, p, p}},
	{"consul", []sandbox.Program{p, r, r}},
	{"etcd3", []sandbox.Program{r, r, p}},
	{"etcd3", []sandbox.Program{p, p, r}},
}

// A mixed cluster works like a pure one, regardless of which agent bootstraps, which leads, and whose command or API is
// used. Planned changes lose no acknowledged row.
func TestMixedCluster(t *testing.T) {
	for i, s := range stories {
		layout := lettersOf(s.members)
		t.Run(s.store+"-"+layout, func(t *testing.T) {
			if i > 0 {
				testset.OnlyAll(t)
			}
			testcluster.Parallel(t)
			if testing.Short() {
				t.Skip("takes two minutes: real clusters are left out of -short")
			}
			c, ctx := newStory(t, s.store, s.members)
			w := &story{Cluster: c, t: t, ctx: ctx, layout: s.store + " " + layout}
			w.play()
		})
	}
}

// newStory creates a cluster. The deadline is only for a test that hangs: three in parallel with another package take
// eight minutes.
func newStory(t *testing.T, store string, members []sandbox.Program) (*Cluster, context.Context) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 25*time.Minute)
	t.Cleanup(cancel)
	return Start(t, Options{Store: store, Members: members}), ctx
}

// lettersOf abbreviates the members of a cluster.
func lettersOf(members []sandbox.Program) (letters string) {
	for _, m := range members {
		letters += strings.ToUpper(string(m[:1]))
	}
	return letters
}

func (w *story) play() {
	w.bootstrap()
	w.load = w.Load(w.ctx)
	w.look()
	w.switchovers()
	w.remember()
	w.configure()
	w.operate()
	w.pauses()
	figures, err := w.load.End(w.ctx)
	w.t.Logf("%s: %s", w.layout, figures)
	if err != nil {
		w.t.Error(err)
	}
	if figures.Lost != 0 {
		w.t.Errorf("planned changes lost %d acknowledged rows", figures.Lost)
	}
	w.lose(p)
	w.lose(r)
	w.sound()
}

// act runs one step and records its result.
func (w *story) act(what string, do func() error) {
	w.t.Helper()
	leader := "-"
	if n, err := w.Primary(w.ctx); err == nil {
		leader = fmt.Sprintf("%s (%s)", n.Program(), n.Name())
	}
	began := time.Now()
	err := w.bounded(do)
	result := "ok"
	if err != nil {
		result = err.Error()
	} else if w.note != "" {
		result += ", " + w.note
	}
	w.note = ""
	line := fmt.Sprintf("| %s | %s | %s | %s | %.1f s |", w.layout, leader, what, strings.ReplaceAll(result, "\n", " "),
		time.Since(began).Seconds())
	w.t.Log(line)
	tabled(w.t, w.layout, line)
	if err != nil {
		w.t.Fatal(err)
	}
}

// bounded ends the story if a step hangs. What a step starts with the story's context may outlast that step.
func (w *story) bounded(do func() error) error {
	ctx, cancel := context.WithCancel(w.ctx)
	w.ctx = ctx
	defer time.AfterFunc(stepTimeout, cancel).Stop()
	return do()
}

// stepTimeout is a little longer than the wait of whole, whose error says more.
const stepTimeout = 200 * time.Second

// whole waits until there is a primary, the store names it as leader, and all other members stream from it. The timeout
// allows for a clone by Patroni, which begins with a slow checkpoint, on a slow host.
func (w *story) whole() (*sandbox.Node, error) {
	ctx, cancel := context.WithTimeout(w.ctx, 3*time.Minute)
	defer cancel()
	for {
		n, err := w.AwaitStreaming(ctx)
		if err != nil {
			return nil, err
		}
		held := w.held(ctx, n)
		if held == nil {
			return n, nil
		}
		if !wait(ctx) {
			return nil, held
		}
	}
}

// held checks the keys of an idle cluster. The leader key must be attached to the leader's only lease, and no request
// may be pending.
func (w *story) held(ctx context.Context, leader *sandbox.Node) error {
	keys, err := w.Store.Keys(ctx)
	if err != nil {
		return err
	}
	leases := map[string]string{}
	for _, kv := range keys {
		switch kv.Key {
		case "leader":
			if kv.Value != leader.Name() {
				return fmt.Errorf("the leader key says %s, and %s is the primary", kv.Value, leader.Name())
			}
		case "failover":
			if kv.Value != "{}" {
				return fmt.Errorf("a request is left: %s", kv.Value)
			}
		}
		leases[kv.Key] = kv.Lease
	}
	if leases["leader"] == "" || leases["leader"] != leases["members/"+leader.Name()] {
		return fmt.Errorf("the leader key hangs on lease %q, its holder's member key on %q", leases["leader"], leases["members/"+leader.Name()])
	}
	return nil
}

func wait(ctx context.Context) bool {
	select {
	case <-time.After(50 * time.Millisecond):
		return true
	case <-ctx.Done():
		return false
	}
}

// leader is the primary of a cluster at rest.
func (w *story) leader() *sandbox.Node {
	w.t.Helper()
	n, err := w.whole()
	if err != nil {
		w.t.Fatal(err)
	}
	return n
}

// replica returns a replica that runs the given agent.
func (w *story) replica(of sandbox.Program) *sandbox.Node {
	w.t.Helper()
	leader := w.leader()
	for _, n := range w.Nodes() {
		if n != leader && n.Program() == of {
			return n
		}
	}
	return nil
}

func (w *story) bootstrap() {
	first := w.Nodes()[0]
	w.act("bootstrap by "+string(first.Program()), func() error {
		if err := first.PowerOn(); err != nil {
			return err
		}
		_, err := w.AwaitPrimary(w.ctx)
		return err
	})
	w.act("the others join", func() error {
		if err := w.PowerOn(); err != nil {
			return err
		}
		_, err := w.whole()
		return err
	})
}

// tools returns patronictl and regent, each with the file of a member that runs the other agent.
func (w *story) tools() []tool {
	return []tool{{"patronictl", w.Patronictl, w.member(r)}, {"regent", w.Regent, w.member(p)}}
}

// tool is a command-line tool, run as on a host of the other agent.
type tool struct {
	name string
	run  func(context.Context, *sandbox.Node, ...string) (string, error)
	at   *sandbox.Node
}

func (w *story) member(of sandbox.Program) *sandbox.Node {
	i := slices.IndexFunc(w.Nodes(), func(n *sandbox.Node) bool { return n.Program() == of })
	return w.Nodes()[i]
}

// use runs a command whose output must contain texts.
func (w *story) use(t tool, wants []string, args ...string) error {
	out, err := t.run(w.ctx, t.at, args...)
	for _, want := range wants {
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("%s %v says no %q: %s", t.name, args, want, out)
		}
	}
	return err
}

func (w *story) look() {
	for _, t := range w.tools() {
		w.act("list, topology, show-config, history, version, dsn by "+t.name, func() error {
			all := []string{"Leader", "n1", "n2", "n3", "running"}
			return errors.Join(w.use(t, all, "list"), w.use(t, all, "topology"), w.use(t, []string{"ttl: 20"}, "show-config"),
				w.use(t, []string{"New Leader"}, "history"), w.use(t, []string{"host=127.0.0.1 port="}, "dsn", "demo"),
				w.use(t, []string{"n1: Patroni ", "n2: Patroni ", "n3: Patroni ", "PostgreSQL 15."}, "version", "demo"))
		})
	}
}

// switchovers moves the leadership between Patroni and Regent six times, using each command and each agent's API.
func (w *story) switchovers() {
	for _, t := range w.tools() {
		w.switchTo(t.name, func(from, to *sandbox.Node) error {
			return w.use(t, []string{`Successfully switched over to "` + to.Name() + `"`},
				"switchover", "demo", "--leader", from.Name(), "--candidate", to.Name(), "--force")
		})
	}
	for _, t := range w.tools() {
		w.moveTo("failover", t.name, func(from, to *sandbox.Node) error {
			// Patroni 3.0's command names the leader, which makes a switchover of it for later versions.
			return w.use(t, []string{"Successfully ", ` over to "` + to.Name() + `"`}, "failover", "demo", "--candidate", to.Name(), "--force")
		})
	}
	for _, program := range []sandbox.Program{p, r} {
		w.switchTo("the API of "+string(program), func(from, to *sandbox.Node) error {
			_, err := w.member(program).Switchover(w.ctx, from.Name(), to.Name())
			return err
		})
	}
}

// remember checks that each command's history lists the leaders, whichever agent they ran.
func (w *story) remember() {
	for _, t := range w.tools() {
		w.act("history of the switchovers by "+t.name, func() error {
			return w.use(t, []string{"New Leader", " " + w.leader().Name() + " "}, "history")
		})
	}
}

func (w *story) switchTo(by string, ask func(from, to *sandbox.Node) error) {
	w.t.Helper()
	w.moveTo("switchover", by, ask)
}

func (w *story) moveTo(how, by string, ask func(from, to *sandbox.Node) error) {
	w.t.Helper()
	from := w.leader()
	to := w.replica(other(from.Program()))
	w.act(fmt.Sprintf("%s to %s by %s", how, to.Program(), by), func() error {
		if err := w.refusal(ask(from, to)); err != nil {
			return err
		}
		now, err := w.whole()
		if err == nil && now != to {
			err = fmt.Errorf("%s leads, not %s", now.Name(), to.Name())
		}
		return err
	})
}

// refusal returns the error of a switchover or failover request, unless it is spurious. Patroni's API also reports a
// failed write when the store accepted the request but answered after retry_timeout / 3. The request is then carried
// out. whole waits for that, and the final leader is checked.
func (w *story) refusal(err error) error {
	if err != nil && strings.Contains(err.Error(), "key into DCS") {
		w.t.Log(err)
		return nil
	}
	return err
}

func other(of sandbox.Program) sandbox.Program {
	if of == p {
		return r
	}
	return p
}

// configure changes the dynamic configuration with each command. All members must apply it, and none may drop keys that
// it doesn't know.
func (w *story) configure() {
	for i, t := range w.tools() {
		value := fmt.Sprintf("%dMB", 5+i)
		w.act("edit-config by "+t.name, func() error {
			err := w.use(t, nil, "edit-config", "demo", "--force", "--quiet", "-p", "work_mem="+value, "-s", "owner."+t.name+"=1")
			for _, n := range w.Nodes() {
				if err == nil {
					err = n.AwaitSetting(w.ctx, "work_mem", value)
				}
			}
			return err
		})
	}
	_, err := w.AwaitKeys(w.ctx, has("config", `"patronictl"`, `"regent"`))
	if err != nil {
		w.t.Error(err)
	}
}

// operate has each program's command reload, restart and reinitialize a member of the other.
func (w *story) operate() {
	for _, t := range w.tools() {
		n := w.replica(t.at.Program())
		if n == nil { // the only member with that agent is the leader
			w.switchTo("the API of "+string(t.at.Program()), func(from, to *sandbox.Node) error {
				_, err := from.Switchover(w.ctx, from.Name(), to.Name())
				return err
			})
			n = w.replica(t.at.Program())
		}
		whose := fmt.Sprintf("%s's by %s", n.Program(), t.name)
		w.act("reload "+whose, func() error {
			addTo(w.t, n.ConfigFile(), "\ntags:\n  site: north\n")
			err := w.use(t, nil, "reload", "demo", n.Name(), "--force")
			if err == nil {
				_, err = w.AwaitKeys(w.ctx, has("members/"+n.Name(), `"tags":{"site":"north"}`))
			}
			return err
		})
		w.act("restart "+whose, func() error {
			before, _ := n.PostmasterPID()
			if err := w.use(t, []string{"Success: restart"}, "restart", "demo", n.Name(), "--force"); err != nil {
				return err
			}
			if now, _ := n.PostmasterPID(); now == before {
				return fmt.Errorf("postmaster %d still runs", now)
			}
			_, err := w.whole()
			return err
		})
		w.act("reinit "+whose, func() error { return w.reinit(t, n) })
		leader := w.leader()
		w.act("restart of the leader by "+t.name, func() error {
			if err := w.use(t, []string{"Success: restart"}, "restart", "demo", leader.Name(), "--force"); err != nil {
				return err
			}
			now, err := w.whole()
			if err == nil && now != leader {
				err = fmt.Errorf("%s leads, not %s", now.Name(), leader.Name())
			}
			return err
		})
	}
}

// reinit reinitializes a member, and checks that its old files are gone.
func (w *story) reinit(t tool, n *sandbox.Node) error {
	mark := filepath.Join(n.DataDir(), "mark")
	if err := os.WriteFile(mark, nil, 0o600); err != nil {
		return err
	}
	if err := w.use(t, []string{"Success: reinitialize"}, "reinit", "demo", n.Name(), "--force"); err != nil {
		return err
	}
	for {
		_, err := os.Stat(mark)
		if errors.Is(err, os.ErrNotExist) {
			_, err = w.whole()
			return err
		}
		if !wait(w.ctx) {
			return errors.New("its data was not replaced")
		}
	}
}

// pauses checks that each command's maintenance mode reaches all members, and that the other command can end it.
func (w *story) pauses() {
	tools := w.tools()
	for i, t := range tools {
		end := tools[1-i]
		w.act(fmt.Sprintf("pause by %s, resume by %s", t.name, end.name), func() error {
			err := w.maintenance(w.ctx, t.run, t.at, true)
			if err == nil {
				err = w.maintenance(w.ctx, end.run, end.at, false)
			}
			if err == nil {
				_, err = w.whole()
			}
			return err
		})
	}
}

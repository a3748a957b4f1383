package interop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// migration moves a cluster between Patroni and Regent, member by member, under a writer.
type migration struct {
	*Cluster
	t     *testing.T
	ctx   context.Context
	store string
	load  *Load
	// runs holds the postmasters' PIDs, which must not change.
	runs map[string]int
}

// A cluster migrates from Patroni to Regent and back, as docs/from-patroni.md describes: in maintenance mode, member by
// member, with the same file. No PostgreSQL is restarted, no transaction fails and no row is lost.
func TestMigration(t *testing.T) {
	for i, store := range []string{"etcd3", "consul"} {
		t.Run(store, func(t *testing.T) {
			if i > 0 {
				testset.OnlyAll(t)
			}
			testcluster.Parallel(t)
			if testing.Short() {
				t.Skip("takes a minute: real clusters are left out of -short")
			}
			newMigration(t, store).play()
		})
	}
}

// newMigration starts the store, and no member yet.
func newMigration(t *testing.T, store string) *migration {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	t.Cleanup(cancel)
	c := Start(t, Options{Store: store, Members: []sandbox.Program{p, p, p}})
	return &migration{Cluster: c, t: t, ctx: ctx, store: store, runs: map[string]int{}}
}

func (c *Cluster) must(errs ...error) {
	c.tb.Helper()
	testcluster.Must(c.tb, errs...)
}

func (m *migration) play() {
	leader := m.begin()
	m.move(r, m.Patronictl, m.Regent)
	m.move(p, m.Regent, m.Patronictl)
	figures := m.end()
	m.line("and back: 0 servers restarted", figures.String())
	m.nothingLeft(leader)
}

// begin starts the Patronis and the writer.
func (m *migration) begin() (leader *sandbox.Node) {
	m.t.Helper()
	if err := m.Nodes()[0].PowerOn(); err != nil {
		m.t.Fatal(err)
	}
	if _, err := m.AwaitPrimary(m.ctx); err != nil {
		m.t.Fatal(err)
	}
	if err := m.PowerOn(); err != nil {
		m.t.Fatal(err)
	}
	leader = m.streaming()
	m.load = m.Load(m.ctx)
	m.written()
	for _, n := range m.Nodes() {
		pid, ok := n.PostmasterPID()
		if !ok {
			m.t.Fatalf("%s has no postmaster", n.Name())
		}
		m.runs[n.Name()] = pid
	}
	m.say("three Patronis, %s leads", leader.Name())
	return leader
}

// end stops the writer, and checks that the migration did not affect it.
func (m *migration) end() Figures {
	m.t.Helper()
	figures, err := m.load.End(m.ctx)
	if err != nil {
		m.t.Error(err)
	}
	m.t.Logf("%s; 0 of %d servers restarted", figures, len(m.runs))
	if figures.Lost != 0 || figures.Unknown != 0 {
		m.t.Errorf("a migration costs nothing: %s", figures)
	}
	return figures
}

// nothingLeft checks that Regent's leftover keepers do not disturb Patroni when it restarts the servers, and that they
// exit with those servers.
func (m *migration) nothingLeft(leader *sandbox.Node) {
	m.t.Helper()
	for _, n := range m.Nodes() {
		if out, err := m.Patronictl(m.ctx, n, "restart", "demo", n.Name(), "--force"); err != nil || !strings.Contains(out, "Success") {
			m.t.Fatalf("%v: %s", err, out)
		}
	}
	if now := m.streaming(); now != leader {
		m.t.Errorf("%s led, now %s does", leader.Name(), now.Name())
	}
	for _, n := range m.Nodes() {
		if pid, ok := n.KeeperPID(); ok {
			m.t.Errorf("a keeper of %s is left: process %d", n.Name(), pid)
		}
	}
}

// say logs a step with the writer's progress and errors so far.
func (m *migration) say(format string, args ...any) {
	m.t.Helper()
	log := m.load.Log()
	m.t.Logf("%6.1f s  %-58s %6d rows acknowledged, %d transactions failed",
		m.load.Now().Seconds(), fmt.Sprintf(format, args...), len(log.Acks), len(log.Unknown))
	m.line(fmt.Sprintf(format, args...), fmt.Sprintf("%d rows acknowledged, %d transactions failed", len(log.Acks), len(log.Unknown)))
}

// line adds a line to the table that `make test-all` prints. Its time is since the beginning.
func (m *migration) line(what, result string) {
	m.t.Helper()
	leader := "-"
	if n, err := m.Primary(m.ctx); err == nil {
		leader = fmt.Sprintf("%s (%s)", n.Program(), n.Name())
	}
	tabled(m.t, "migration "+m.store,
		fmt.Sprintf("| %s PPP migration | %s | %s | %s | at %.1f s |", m.store, leader, what, result, m.load.Now().Seconds()))
}

func (m *migration) streaming() *sandbox.Node {
	m.t.Helper()
	n, err := m.AwaitStreaming(m.ctx)
	if err != nil {
		m.t.Fatal(err)
	}
	return n
}

// written waits for rows that are acknowledged from now on.
func (m *migration) written() {
	m.t.Helper()
	if err := m.load.Await(m.ctx, 100, m.load.Now()); err != nil {
		m.t.Fatal(err)
	}
}

type command = func(context.Context, *sandbox.Node, ...string) (string, error)

// maintenance turns maintenance mode on or off with the given command, and returns when all members know. It asks the
// members directly, for two reasons. Both commands wait only loop_wait plus a second, which a busy host can exceed. And
// Patroni's API also answers 409 when the store accepted the change but answered slowly.
func (c *Cluster) maintenance(ctx context.Context, by command, at *sandbox.Node, on bool) error {
	verb, done := "resume", "Success: cluster management is resumed"
	if on {
		verb, done = "pause", "Success: cluster management is paused"
	}
	out, err := by(ctx, at, verb, "demo", "--wait")
	said := func(text string) bool { return strings.Contains(out, text) }
	if !slices.ContainsFunc([]string{done, "didn't recognized", "status code=409"}, said) {
		return errors.Join(err, fmt.Errorf("%s says no %q: %s", verb, done, out))
	}
	for _, n := range c.Nodes() {
		if err := n.AwaitPause(ctx, on); err != nil {
			return fmt.Errorf("%w, after %s said: %s", err, verb, out)
		}
	}
	return nil
}

// move replaces the agents, replicas first. The old agent's command pauses the cluster, and the new one's resumes it.
func (m *migration) move(to sandbox.Program, pause, resume command) {
	m.t.Helper()
	leader := m.streaming()
	if err := m.maintenance(m.ctx, pause, leader, true); err != nil {
		m.t.Fatal(err)
	}
	m.say("paused")
	order := []*sandbox.Node{}
	for _, n := range m.Nodes() {
		if n != leader {
			order = append(order, n)
		}
	}
	for _, n := range append(order, leader) {
		m.replace(n, to)
	}
	if err := m.maintenance(m.ctx, resume, leader, false); err != nil {
		m.t.Fatal(err)
	}
	m.say("resumed")
	// Check that nothing decided during maintenance mode takes effect later.
	select {
	case <-time.After(m.TTL() + 2*time.Second):
	case <-m.ctx.Done():
	}
	m.written()
	if now := m.streaming(); now != leader {
		m.t.Errorf("%s led, now %s does", leader.Name(), now.Name())
	}
	for _, n := range m.Nodes() {
		m.sameServer(n)
		if _, err := m.AwaitKeys(m.ctx, hasNot("members/"+n.Name(), "pending_restart", "pause")); err != nil {
			m.t.Error(err)
		}
	}
	if to == r {
		if said, err := ownStatus(m.ctx, leader); err != nil || said.Fencing != "adopted" || said.Phase != "leading" {
			m.t.Errorf("%s says %+v, %v", leader.Name(), said, err)
		}
	}
	m.say("a ttl later: %s leads, all members run %s", leader.Name(), to)
}

// replace stops a member's agent, starts the other agent with the same file, and waits until that has adopted the
// running server.
func (m *migration) replace(n *sandbox.Node, to sandbox.Program) {
	m.t.Helper()
	if err := n.StopAgent(m.ctx); err != nil {
		m.t.Fatal(err)
	}
	m.sameServer(n)
	n.RunAs(to)
	if err := n.PowerOn(); err != nil {
		m.t.Fatal(err)
	}
	if err := m.taken(m.ctx, n, to); err != nil {
		m.t.Fatal(err)
	}
	m.sameServer(n)
	m.written()
	m.streaming()
	m.say("%s is run by %s", n.Name(), to)
}

// taken waits until the member and the cluster's keys show that the given agent manages it.
func (c *Cluster) taken(ctx context.Context, n *sandbox.Node, of sandbox.Program) error {
	wanted := func(keys map[string]string) error {
		mine := keys["members/"+n.Name()]
		if !strings.Contains(mine, `"state":"running"`) || strings.Contains(mine, `"regent":`) != (of == r) ||
			!strings.Contains(mine, `"pause":true`) {
			return fmt.Errorf("members/%s is %s", n.Name(), mine)
		}
		if keys["leader"] == "" {
			return fmt.Errorf("nobody leads")
		}
		return nil
	}
	if _, err := c.AwaitKeys(ctx, wanted); err != nil {
		return err
	}
	return n.AwaitHealthy(ctx)
}

// sameServer checks that the postmaster has not been restarted.
func (m *migration) sameServer(n *sandbox.Node) {
	m.t.Helper()
	if pid, ok := n.PostmasterPID(); !ok || pid != m.runs[n.Name()] {
		m.t.Fatalf("the postmaster of %s was %d, now there is %d", n.Name(), m.runs[n.Name()], pid)
	}
}

// Two members swap agents in maintenance mode. Patroni can restart the replica's PostgreSQL, which Regent's keeper
// started, and that keeper then exits. The primary's PostgreSQL, which Patroni started, is adopted by a keeper. When
// its Regent dies, that keeper stops it before the Patroni member accepts writes (S2, S5).
func TestExchangedProgramsGuardWhatTheyFound(t *testing.T) {
	testcluster.Parallel(t)
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	c := Start(t, Options{Store: "etcd3", Members: []sandbox.Program{p, r}})
	old, heir := c.Nodes()[0], c.Nodes()[1]
	c.must(old.PowerOn())
	_, err := c.AwaitPrimary(ctx)
	c.must(err)
	c.must(heir.PowerOn())
	_, err = c.AwaitStreaming(ctx)
	c.must(err)
	c.must(c.maintenance(ctx, c.Regent, heir, true))
	for n, to := range map[*sandbox.Node]sandbox.Program{old: r, heir: p} {
		before, _ := n.PostmasterPID()
		c.must(n.StopAgent(ctx))
		n.RunAs(to)
		c.must(n.PowerOn())
		c.must(c.taken(ctx, n, to))
		if now, ok := n.PostmasterPID(); !ok || now != before {
			t.Errorf("the postmaster of %s was %d, now there is %d", n.Name(), before, now)
		}
	}
	c.must(c.maintenance(ctx, c.Regent, old, false))
	if _, ok := heir.KeeperPID(); !ok {
		t.Error("the keeper has left the server that it is the parent of")
	}
	_, err = c.Patronictl(ctx, heir, "restart", "demo", heir.Name(), "--force")
	c.must(err)
	_, err = c.AwaitStreaming(ctx)
	c.must(err)
	if pid, ok := heir.KeeperPID(); ok {
		t.Errorf("keeper %d is left, without the server that it had", pid)
	}

	load := c.Load(ctx)
	c.must(load.Await(ctx, 100, load.Now()))
	old.PowerOff()
	c.must(old.KillAgent())
	for {
		now, err := c.AwaitPrimary(ctx)
		c.must(err)
		if now == heir {
			break
		}
	}
	c.must(load.Await(ctx, 100, load.Now()))
	if pid, ok := old.PostmasterPID(); ok {
		t.Errorf("postmaster %d of the primary without an agent still runs", pid)
	}
	figures, err := load.End(ctx)
	c.must(err)
	t.Log(figures)
}

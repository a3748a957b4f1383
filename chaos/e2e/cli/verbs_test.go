package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m, "./cmd/regent", "./cmd/regent-keeper") }

// live is a running cluster on which a test runs commands.
type live struct {
	testcluster.Kit
}

func start(t *testing.T) *live {
	t.Helper()
	return startWith(t, sandbox.Options{})
}

// startWith is start with timings of the test's own.
func startWith(t *testing.T, o sandbox.Options) *live {
	t.Helper()
	l := prepare(t, o)
	l.powerOn()
	return l
}

// prepare creates a cluster without starting it.
func prepare(t testing.TB, o sandbox.Options) *live {
	t.Helper()
	c := testcluster.New(t, o)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute) // a fast host needs one minute
	t.Cleanup(cancel)
	l := &live{testcluster.Kit{Cluster: c, T: t, Ctx: ctx, Timeout: 30 * time.Second}}
	l.Explain = func() (members string) {
		for _, n := range l.Nodes() {
			members += fmt.Sprintf("%s: %v\n", n.Name(), l.member(n))
		}
		return members
	}
	return l
}

func (l *live) powerOn() {
	l.T.Helper()
	l.Must(l.PowerOn())
	l.Whole()
	if len(l.Nodes()) == 1 { // no standby shows that the bootstrap has ended
		l.Await("the primary serves", func() bool { return l.health(l.Leader, "/primary") == http.StatusOK })
	}
}

// regent runs a command, which must succeed and print want.
func (l *live) regent(want string, args ...string) string {
	l.T.Helper()
	return l.regentOn(l.Leader, want, args...)
}

// regentOn is the same with another node's configuration file.
func (l *live) regentOn(n *sandbox.Node, want string, args ...string) string {
	l.T.Helper()
	return l.answering(n, "", want, args...)
}

// answering types the answers to what the command asks.
func (l *live) answering(n *sandbox.Node, answers, want string, args ...string) string {
	l.T.Helper()
	out, err := l.typed(n, answers, args...)
	if err != nil || !strings.Contains(out, want) {
		l.T.Fatalf("regent %s: %v\n%s\nwant: %s", strings.Join(args, " "), err, out, want)
	}
	return out
}

func (l *live) typed(n *sandbox.Node, answers string, args ...string) (string, error) {
	cmd := l.Command(n, args...)
	cmd.Stdin = strings.NewReader(answers)
	out, err := cmd.CombinedOutput()
	return l.Printed(out), err
}

// member is GET /patroni of a node; nil when it doesn't answer.
func (l *live) member(n *sandbox.Node) map[string]any {
	req, err := http.NewRequestWithContext(l.Ctx, http.MethodGet, n.RESTURL()+"/patroni", nil)
	if err != nil {
		l.T.Fatal(err)
	}
	resp, err := l.Client().Do(req)
	if err != nil {
		return nil
	}
	defer func() { _ = resp.Body.Close() }() // read to its end
	body, err := io.ReadAll(resp.Body)
	var doc map[string]any
	if err != nil || json.Unmarshal(body, &doc) != nil {
		return nil
	}
	return doc
}

func own(doc map[string]any, key string) any {
	part, _ := doc["regent"].(map[string]any)
	return part[key]
}

// maintenance turns maintenance mode on or off, and returns when all members know. The command waits only loop_wait
// plus a second, which a busy host can exceed, so the members are asked directly.
func (l *live) maintenance(on bool) {
	l.T.Helper()
	verb, done := "resume", "Success: cluster management is resumed"
	if on {
		verb, done = "pause", "Success: cluster management is paused"
	}
	if out, err := l.typed(l.Leader, "", verb, "--wait"); (err != nil || !strings.Contains(out, done)) &&
		!strings.Contains(out, "didn't recognized") {
		l.T.Fatalf("%s says no %q: %s", verb, done, out)
	}
	for _, n := range l.Nodes() {
		if err := n.AwaitPause(l.Ctx, on); err != nil {
			l.T.Fatal(err)
		}
	}
}

// replays checks that replaying each journal gives the same decisions.
func (l *live) replays() {
	l.T.Helper()
	for _, n := range l.Nodes() {
		if err := n.StopAgent(l.Ctx); err != nil {
			l.T.Fatal(err)
		}
		l.regentOn(n, "", "journal", "replay")
	}
}

func (l *live) replica() *sandbox.Node { return l.Standbys()[0] }

// Maintenance mode on a real cluster: a primary whose agent and store are gone stays up,
// nothing that is down is started, and the end of the mode brings everything back.
func TestMaintenanceMode(t *testing.T) {
	l := start(t)
	l.maintenance(true)
	p := l.Leader
	l.Await("the keeper's deadline is taken away", func() bool { return own(l.member(p), "fencing") == "paused" })
	postmaster, _ := p.PostmasterPID()

	// The primary's agent stays dead for longer than the lease. No member takes over, and PostgreSQL isn't fenced.
	if err := p.KillAgent(); err != nil {
		t.Fatal(err)
	}
	gone := time.Now()
	l.Await("the agent is back", func() bool { return time.Since(gone) > l.TTL() && own(l.member(p), "phase") == "leading" })
	if now, ok := p.PostmasterPID(); !ok || now != postmaster {
		t.Errorf("the primary's postmaster was %d and is %d", postmaster, now)
	}

	// A standby that is stopped by hand stays down; its agent says why.
	r := l.replica()
	if err := r.KillPostmaster(); err != nil {
		t.Fatal(err)
	}
	l.Await("the standby is left down", func() bool { return own(l.member(r), "status") == "PAUSE: postgres is not running" })
	l.regent("Maintenance mode: on", "list")

	// An agent that ends leaves its server running.
	if err := p.StopAgent(l.Ctx); err != nil {
		t.Fatal(err)
	}
	if now, ok := p.PostmasterPID(); !ok || now != postmaster {
		t.Errorf("the primary's postmaster was %d and is %d after the agent's end", postmaster, now)
	}
	if err := p.PowerOn(); err != nil {
		t.Fatal(err)
	}
	l.Await("the agent is back", func() bool { return own(l.member(p), "phase") == "leading" })

	l.maintenance(false)
	l.Await("the deadline stands again", func() bool { return own(l.member(p), "fencing") == "armed" })
	l.Whole()
	if l.Leader != p {
		t.Errorf("%s leads now, %s did", l.Leader.Name(), p.Name())
	}
	if now, ok := p.PostmasterPID(); !ok || now != postmaster {
		t.Errorf("the primary's postmaster was %d and is %d in the end", postmaster, now)
	}
	l.replays()
}

// Maintenance mode ends while the primary's agent is dead. Its PostgreSQL keeps running and no member takes over. Until
// the agent is back, list shows which member found the orphaned primary.
func TestOrphanPrimaryIsListed(t *testing.T) {
	l := start(t)
	p, other := l.Leader, l.replica()
	l.maintenance(true)
	l.Await("the keeper's deadline is taken away", func() bool { return own(l.member(p), "fencing") == "paused" })
	p.PowerOff() // or it would be started again
	if err := p.KillAgent(); err != nil {
		t.Fatal(err)
	}
	l.regentOn(other, "resumed", "resume")
	l.Await("the list names it", func() bool {
		return strings.Contains(l.regentOn(other, "", "list"), "Primary without the leader key: "+p.Name()+", found by ")
	})
	l.refusedFor(other, p.Name()+" is still a primary", "failover", "--force", "--candidate", other.Name())
	if _, runs := p.PostmasterPID(); !runs {
		t.Error("its PostgreSQL has ended")
	}
	l.Await("its agent has ended", func() bool { return p.PowerOn() == nil })
	l.Whole()
	if l.Leader != p {
		t.Errorf("%s leads, %s did", l.Leader.Name(), p.Name())
	}
	// Its replicas stream all the while, so the cluster may look whole before the agent has the key.
	l.Await("the list says so no more", func() bool {
		out := l.regent("", "list")
		return strings.Contains(out, "| Leader ") && !strings.Contains(out, "without the leader key")
	})
}

// An operator's switchover works in maintenance mode, and the old primary follows the new one.
func TestSwitchoverInMaintenanceMode(t *testing.T) {
	l := start(t)
	l.maintenance(true)
	old, next := l.Leader, l.replica()
	l.regent("Successfully switched over to", "switchover", "--force", "--candidate", next.Name())
	l.Whole()
	if l.Leader != next {
		t.Errorf("%s leads, %s was asked for", l.Leader.Name(), next.Name())
	}
	l.Await("it runs without a deadline", func() bool { return own(l.member(next), "fencing") == "paused" })
	l.maintenance(false)
	l.Await("it has one again", func() bool { return own(l.member(next), "fencing") == "armed" })
	l.Await("the old primary follows", func() bool { return own(l.member(old), "phase") == "following" })
}

// soon returns a time for a scheduled operation. It leaves room to schedule and list the operation, even if the host
// stalls for some seconds.
func soon() string { return time.Now().Add(10 * time.Second).UTC().Format(time.RFC3339) }

// A changed parameter is pending until an immediate or a scheduled restart. A replica is reinitialized. A scheduled
// switchover happens on time.
func TestRestartReinitializeAndSchedules(t *testing.T) {
	l := start(t)
	scope := "demo"
	l.regent("Configuration changed", "edit-config", "--force", "-p", "max_connections=77", "-s", "postgresql.parameters.work_mem=6MB")
	l.Await("a restart is pending everywhere", func() bool { return strings.Count(l.regent("", "list"), " | * ") == 3 })
	p, r := l.Leader, l.replica()
	before, _ := p.PostmasterPID()
	l.regent("Success: restart on member "+p.Name(), "restart", scope, p.Name(), "--pending", "--force")
	if after, _ := p.PostmasterPID(); after == before {
		t.Error("the primary was not restarted")
	}
	l.Await("it is pending no more", func() bool { return l.member(p)["pending_restart"] == nil })
	l.Whole()
	if l.Leader != p {
		t.Errorf("the restart cost the leadership: %s leads", l.Leader.Name())
	}

	before, _ = r.PostmasterPID()
	l.regent("Success: restart scheduled", "restart", scope, r.Name(), "--scheduled", soon(), "--force")
	l.Await("the list tells it", func() bool { return strings.Contains(l.regent("", "list"), "Scheduled restart") })
	l.Await("the scheduled restart", func() bool { after, ok := r.PostmasterPID(); return ok && after != before })
	l.Await("it is forgotten", func() bool { return l.member(r)["scheduled_restart"] == nil })
	l.Await("it has ended", func() bool { return own(l.member(r), "phase") == "following" })
	l.Whole()

	before, _ = r.PostmasterPID()
	l.regent("Reinitialize is completed on: "+r.Name(), "reinit", scope, r.Name(), "--force", "--wait")
	l.Whole()
	if after, _ := r.PostmasterPID(); after == before {
		t.Error("the replica was not built again")
	}
	l.regent("Reload request received", "reload", scope, r.Name(), "--force")

	l.regent("Switchover scheduled", "switchover", scope, "--candidate", r.Name(), "--scheduled", soon(), "--force")
	l.Await("the scheduled switchover", func() bool { return own(l.member(r), "phase") == "leading" })
	l.Whole()
	l.replays()
}

// With fencing turned off in the dynamic configuration, the primary's server outlives its agent and its lease, although
// another member leads by then. When fencing is turned on again, primaries are fenced again.
func TestFencingOff(t *testing.T) {
	l := start(t)
	p := l.Leader
	l.regent("Configuration changed", "edit-config", "--force", "-s", "regent.fencing=off")
	l.Await("fencing is off", func() bool { return own(l.member(p), "fencing") == "off" })
	l.Await("the list says so", func() bool { return strings.Contains(l.regent("", "list"), "Fencing off") })
	before, _ := p.PostmasterPID()
	p.PowerOff() // or it would be started again
	if err := p.KillAgent(); err != nil {
		t.Fatal(err)
	}
	l.Await("another one leads", func() bool {
		return slices.ContainsFunc(l.Nodes(), func(n *sandbox.Node) bool { return n != p && own(l.member(n), "phase") == "leading" })
	})
	if after, runs := p.PostmasterPID(); !runs || after != before {
		t.Error("the old primary's server was stopped")
	}
	l.Await("its agent has ended", func() bool { return p.PowerOn() == nil })
	l.Whole()
	l.regent("Configuration changed", "edit-config", "--force", "-s", "regent.fencing=null")
	l.Await("the deadline stands again", func() bool { return own(l.member(l.Leader), "fencing") == "armed" })
}

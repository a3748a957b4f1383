package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

func TestAPlannedChangeRaisesNoAlarm(t *testing.T) {
	testset.OnlyAll(t)
	testcluster.Parallel(t)
	o := unhurried(3)
	o.Sync, o.Dir = true, filepath.Join(diskDir(t), "c")
	l := startWith(t, o)
	l.comesToSay("Sync Standby", "list")
	l.Await("all is well", func() bool { return l.assessment(l.Leader).Severity < health.Warning })
	var mu sync.Mutex
	said := map[string]bool{}
	watching, stop := context.WithCancel(l.Ctx)
	var watchers sync.WaitGroup
	watch := func(look func() string) {
		watchers.Go(func() {
			for sandbox.Pause(watching, 50*time.Millisecond) == nil {
				text := look()
				mu.Lock()
				said[text] = true
				mu.Unlock()
			}
		})
	}
	for _, n := range l.Nodes() {
		watch(func() string {
			return strings.Join(l.assessment(n).Lines(func(health.Problem) bool { return true }), "\n")
		})
	}
	asker := l.Leader
	watch(func() string { out, _ := l.typed(asker, "", "list"); return out }) // only the output matters
	watch(func() string {
		out, _ := l.typed(asker, "", "doctor", "--skip", "layout") // all members are on one host
		return strings.Replace(out, "WARNING: ", "WARNING [doctor] ", 1)
	})
	for range 4 {
		l.regent("Successfully switched over", "switchover", "--force")
		l.Whole()
		l.comesToSay("Sync Standby", "list")
	}
	for _, n := range l.Nodes() {
		l.regent("Success", "restart", "demo", n.Name(), "--force")
		l.Whole()
	}
	stop()
	watchers.Wait()
	seen := false
	for text := range said {
		seen = seen || strings.Contains(text, "[planned-change]")
		if strings.Contains(text, "CRITICAL") || strings.Contains(text, "WARNING [") {
			t.Errorf("an alarm:\n%s", text)
		}
	}
	if !seen {
		t.Error("no look fell into a change")
	}
}

func (l *live) assessment(n *sandbox.Node) health.Assessment {
	_, body, err := n.Get(l.Ctx, "/assessment")
	var a health.Assessment
	if err != nil || json.Unmarshal(body, &a) != nil {
		return health.Assessment{Severity: health.Critical}
	}
	return a
}

func TestEachCauseIsToldOnce(t *testing.T) {
	testset.OnlyAll(t)
	testcluster.Parallel(t)
	o := unhurried(3)
	o.Sync, o.Parameters = true, []string{"max_wal_senders: 5"}
	l := startWith(t, o)
	l.Timeout = time.Minute
	l.tellsOfWALSenders()
	l.tellsOfOnePassword()
	l.tellsOfAnIgnoredSection()
	l.tellsOfASharedAddress()
	l.tellsOfTwoDeadHosts()
}

func (l *live) tellsOfWALSenders() {
	for range 3 {
		conn, err := pgconn.Connect(l.Ctx, l.Leader.DSN()+"&replication=database")
		l.Must(err)
		defer func() { _ = conn.Close(l.Ctx) }() // the server may have gone
	}
	l.comesToSay("WARNING [wal-senders-exhausted] No WAL sender is free on "+l.Leader.Name(), "list")
}

func (l *live) tellsOfOnePassword() {
	l.execute(l.Leader, "ALTER ROLE replicator PASSWORD 'other'")
	for _, n := range l.Nodes() {
		l.execute(n, "ALTER SYSTEM SET work_mem = '5MB'") // a changed file makes the agent check again
	}
	const once = "[login-refused] n1, n2 and n3 cannot log in to each other"
	for _, command := range []string{"list", "doctor", "why"} {
		l.comesToSay(once, command)
		if out, _ := l.typed(l.Leader, "", command); strings.Count(out, "[login-refused]") != 1 || strings.Contains(out, "\x1b") {
			l.T.Errorf("%s repeats itself, or colours a pipe:\n%s", command, out)
		}
	}
	l.inTerminal("bash --norc", func(t terminal) {
		t.tmux("resize-window", "-x", "90", "-y", "100")
		screen := t.types("regent list; regent doctor; echo is'' over\r", "is over")
		l.T.Log(screen)
		for line := range strings.Lines(screen) {
			if utf8.RuneCountInString(strings.TrimRight(line, " \n")) > 90 && !strings.ContainsAny(line, "/|+") {
				l.T.Errorf("not wrapped: %s", line)
			}
		}
		if coloured := t.tmux("capture-pane", "-p", "-e", "-S", "-"); !regexp.MustCompile(`33mWARNING\x1b`).MatchString(coloured) {
			l.T.Errorf("no colour: %q", coloured)
		}
	})
	l.execute(l.Leader, fmt.Sprintf("ALTER ROLE replicator PASSWORD '%s'", l.Password()))
	l.Await("the logins work again", func() bool { return l.assessment(l.Leader).Severity < health.Warning })
}

// amendedFor changes a member's file while do runs.
func (l *live) amendedFor(n *sandbox.Node, old, changed string, do func()) {
	l.Must(n.AmendConfig(old, changed))
	l.regent("Reload request received", "reload", "demo", n.Name(), "--force")
	do()
	l.Must(n.AmendConfig(changed, old))
	l.Must(n.StopAgent(l.Ctx), n.PowerOn())
	l.Whole()
}

func (l *live) tellsOfAnIgnoredSection() {
	n := l.replica()
	l.amendedFor(n, "  dcs:\n", "  dcs:\n    standby_cluster: {host: source.invalid}\n", func() {
		l.comesToSay("WARNING [standby-cluster-ignored] standby_cluster is ignored on "+n.Name()+"…the scope demo exists", "list")
	})
}

// On one host, a standby that publishes the leader's address is what each member is to the others when all publish 127.0.0.1.
func (l *live) tellsOfASharedAddress() {
	n := l.replica()
	address := func(of *sandbox.Node) string {
		return "connect_address: " + strings.TrimPrefix(of.RESTURL(), "http://")
	}
	l.amendedFor(n, address(n), address(l.Leader), func() {
		l.comesToSay(n.Name()+" can't be asked at the published address…set restapi.connect_address", "list")
		if out := l.regent("", "list"); strings.Contains(out, "regent remove") || strings.Contains(out, "regent failover") {
			l.T.Errorf("the advice is wrong:\n%s", out)
		}
	})
}

func (l *live) tellsOfTwoDeadHosts() {
	l.comesToSay("Sync Standby", "list")
	dead, system := l.Standbys(), l.execute(l.Leader, "SELECT system_identifier FROM pg_control_system()")
	for _, n := range dead {
		l.Must(n.KillNode())
	}
	cause := fmt.Sprintf("%s and %s are down or cut off.", dead[0].Name(), dead[1].Name())
	told := func() {
		for _, command := range []string{"list", "why", "doctor"} {
			l.comesToSay(cause+"…Start one of them…As a result:…[store-unreachable]", command)
		}
		page := l.get(l.Leader, "/ui", "")
		if !shows(page, cause+"…Start one of them") || strings.Count(page, "<dt>Last seen</dt><dd>before ") != 2 ||
			strings.Count(page, "<dt>Address</dt>") != 3 || strings.Contains(page, "<dt>Also</dt>") {
			l.T.Errorf("the page:\n%s", page)
		}
	}
	told()
	l.comesToSay("Clients cannot write…has stopped being the primary", "list")
	told()
	l.Must(l.Leader.StopAgent(l.Ctx), l.Leader.PowerOn())
	for _, command := range []string{"list", "why", "doctor"} {
		l.comesToSay(cause+"…Start one of them", command)
	}
	l.comesToSay("Cluster: demo ("+system+")", "list")
}

func TestThePrimaryDiesUnderTheOnlyCopy(t *testing.T) {
	testset.OnlyAll(t)
	testcluster.Parallel(t)
	l := startWith(t, sandbox.Options{Nodes: 2, Witnesses: 1, TTL: 6 * time.Second})
	primary, n := l.Leader, l.replica()
	l.Must(n.AmendConfig("  bin_dir:", "  basebackup:\n  - max-rate: 200k\n  bin_dir:"))
	l.regent("Reload request received", "reload", "demo", n.Name(), "--force")
	l.regent("Success", "reinit", "demo", n.Name(), "--force")
	l.comesToSay("is copying the data", "list")
	frozen, err := primary.Freeze(sandbox.Whole) // unlike a kill, this leaves the copy's connection open
	l.Must(err)
	defer frozen.Thaw()
	l.Leader = n
	l.comesToSay(fmt.Sprintf("%s is down or cut off.…-> Start %[1]s, or another member that has the data.…"+
		"Nobody leads. Cause: %s has no complete copy of the data.\n", primary.Name(), n.Name()), "list")
	l.comesToSay("Do:   "+primary.Name()+" is down or cut off. Start "+primary.Name(), "why")
}

func TestAStandbyThatLacksAFileIsNotReadyUntilItIsReinitialized(t *testing.T) {
	testset.OnlyAll(t)
	o := longLease
	o.Shared = "regent: {stall_timeout: 5}"
	l := startWith(t, o)
	n := l.replica()
	readiness := func(want int) func() bool {
		return func() bool { code, _, _ := n.Get(l.Ctx, "/readiness"); return code == want }
	}
	l.Await("it is ready", readiness(200))
	l.Must(os.Remove(filepath.Join(n.DataDir(), "global/pg_filenode.map")))
	l.Await("it is not ready", readiness(503))
	l.Await("the advice names the command", func() bool {
		out, _ := l.Try(l.Leader, "list")
		return strings.Contains(strings.Join(strings.Fields(out), " "), "regent reinit demo "+n.Name())
	})
	l.regent("", "reinit", "demo", n.Name(), "--force")
	l.Whole()
	l.Await("it is ready again", readiness(200))
}

package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// reads runs a command and compares its whole output. $L is the leader, and $A and $B are the replicas. … matches any
// text within a line.
func (l *live) reads(command string, succeeds bool, want string) {
	l.T.Helper()
	names := strings.NewReplacer("$L", l.Leader.Name(), "$A", l.Standbys()[0].Name(), "$B", l.Standbys()[1].Name())
	out, err := l.typed(l.Leader, "", strings.Fields(names.Replace(command))...)
	l.T.Logf("$ regent %s\n%s", names.Replace(command), out)
	out = regexp.MustCompile(`(?m)^Waiting: .*\n`).ReplaceAllString(out, "") // on a busy machine
	want = names.Replace(strings.TrimSpace(want))
	if (err == nil) != succeeds || !regexp.MustCompile("^"+strings.ReplaceAll(regexp.QuoteMeta(want), "…", ".*")+"\n$").MatchString(out) {
		l.T.Fatalf("it ended with %v, and was to say:\n%s", err, want)
	}
}

func (l *live) postmasters() (pids [3]int) {
	for i, n := range l.Nodes() {
		pids[i], _ = n.PostmasterPID()
	}
	return pids
}

func TestRollingRestartStopsAndIsResumed(t *testing.T) {
	o := longLease
	o.Sync = true
	l := startWith(t, o)
	l.reads("restart demo --rolling --pending --force", true, "No member waits for a restart")
	l.regent("Configuration changed", "edit-config", "--force", "-p", "max_connections=120")
	l.Await("a restart is pending everywhere", func() bool { return strings.Count(l.regent("", "list"), " | * ") == 3 })

	broken := filepath.Join(l.Standbys()[1].DataDir(), "postgresql.auto.conf")
	l.Must(os.WriteFile(broken, []byte("shared_preload_libraries = 'missing'\n"), 0o600))
	l.reads("restart demo --rolling --pending --force", false, `
Plan: restart $A; restart $B; switch over from $L, which restarts it and empties unlogged tables
Restarting $A
$A is healthy again after … s
Restarting $B
Stopped. To continue: regent restart demo --resume
Error: $B did not confirm its restart (503, restart failed): see its log`)
	l.Must(os.WriteFile(broken, nil, 0o600))
	l.reads("restart demo --resume --force", true, `
Plan: switch over from $L, which restarts it and empties unlogged tables
Switching over from $L
Successfully switched over to …
$L is healthy again after … s
Success: rolling restart of cluster demo; … leads`)
	l.Whole()
	for _, n := range l.Nodes() {
		l.Must(n.AwaitSetting(l.Ctx, "max_connections", "120"))
	}
	l.reads("restart demo --resume --force", false, "Error: Cluster demo has no rolling restart to resume")

	l.regent("Configuration changed", "edit-config", "--force", "-p", "max_connections=90")
	l.Await("it is pending everywhere", func() bool { return strings.Count(l.regent("", "list"), "120->90") == 3 })
	l.reads("restart demo --rolling --force", false,
		"Error: A standby can't run with a lower max_connections … restart $L without --rolling first, then the others")
}

func TestRollingUpgradeLeavesPostgresAlone(t *testing.T) {
	// The agents are started from a directory of the test's own.
	o := longLease
	o.Former = pgtest.SocketDir(t)
	l := prepare(t, o)
	install := func(name string, whole bool) {
		program, err := os.ReadFile(pgtest.Binary(t, name))
		l.Must(err)
		if !whole {
			program = program[:10]
		}
		l.Must(os.WriteFile(filepath.Join(o.Former, "new"), program, 0o755))
		l.Must(os.Rename(filepath.Join(o.Former, "new"), filepath.Join(o.Former, name)))
	}
	install("regent", true)
	install("regent-keeper", true)
	for _, n := range l.Nodes() {
		n.RunAs(sandbox.Former)
	}
	l.powerOn()
	before, leader := l.postmasters(), l.Leader

	install("regent", false)
	l.reads("upgrade --rolling --force", false, "Error: $A can't be upgraded (422, …exec format error). Nothing was upgraded")
	install("regent", true)
	l.regentOn(l.replica(), "is now regent version", "upgrade") // as if an earlier command had stopped halfway
	l.reads("upgrade --rolling --force", true, `
$A already runs its installed binary, version …
Plan: upgrade $B from … to …; upgrade $L from … to …
Upgrading $B
$B is healthy again after … s
Upgrading $L
$L is healthy again after … s
Success: all agents of cluster demo run their installed binaries`)
	if out := l.regent("Nothing to do", "upgrade", "--rolling"); strings.Count(out, "already") != 3 {
		t.Errorf("once more: %s", out)
	}
	l.Whole()
	if l.Leader != leader || l.postmasters() != before {
		t.Errorf("%s leads, %s did; the postmasters are %v, and were %v", l.Leader.Name(), leader.Name(), l.postmasters(), before)
	}
}

func TestRollingUpgradeAppliesSettingsThatNeedARestartOfTheAgent(t *testing.T) {
	testset.OnlyAll(t)
	l := startWith(t, longLease)
	before, leader, a, b := l.postmasters(), l.Leader, l.Standbys()[0], l.Standbys()[1]
	amend := func(n *sandbox.Node, text string) { l.Must(n.AmendConfig("\nname:", "\n"+text+"\nname:")) }
	amend(leader, "site: east")
	amend(a, "site: west")
	l.regent("must restart to apply site", "reload", "demo", "--force")

	l.Must(b.AmendConfig("scope: demo", "scope: other"))
	l.reads("upgrade --rolling --force", false, "Error: $B can't be upgraded (422, scope changed, which cannot be applied …")
	l.Must(b.AmendConfig("scope: other", "scope: demo"))
	l.reads("upgrade --rolling --force", true, `
$B already runs its installed binary, version …
Plan: restart the agent of $A to apply site; restart the agent of $L to apply site
Upgrading $A
$A is healthy again after … s
Upgrading $L
$L is healthy again after … s
Success: …`)
	l.regent("Nothing to do", "upgrade", "--rolling")
	l.Whole()
	if l.Leader != leader || l.postmasters() != before {
		t.Errorf("%s leads, %s did; the postmasters are %v, and were %v", l.Leader.Name(), leader.Name(), l.postmasters(), before)
	}
}

// refusedFor runs a command that has to be refused with that reason.
func (l *live) refusedFor(n *sandbox.Node, why string, args ...string) {
	l.T.Helper()
	out, _ := l.typed(n, "", args...) // the exit code has tests of its own
	_, details, _ := strings.Cut(out, " failed, details: ")
	if !strings.Contains(details, why) {
		l.T.Fatalf("regent %s:\n%s\nwant: %s", strings.Join(args, " "), out, why)
	}
	l.T.Log(details)
}

func TestRefusedSwitchoversSayWhy(t *testing.T) {
	l := startWith(t, longLease)
	r := l.replica()
	before, _ := l.Leader.PostmasterPID()
	l.Must(r.Signal(sandbox.WalReceiver, syscall.SIGSTOP))
	conn, err := pgconn.Connect(l.Ctx, l.Leader.DSN())
	l.Must(err)
	defer conn.Close(l.Ctx)
	l.Must(conn.Exec(l.Ctx, "CREATE TABLE ballast AS SELECT generate_series(1, 200000)").Close())
	l.Await("the list shows its lag", func() bool {
		return regexp.MustCompile(`Lag[^:]*": 1\d`).MatchString(l.regent("", "list", "-f", "json"))
	})
	l.refusedFor(l.Leader, "bytes behind, more than maximum_lag_on_failover", "switchover", "--force", "--candidate", r.Name())
	l.Must(r.Signal(sandbox.WalReceiver, syscall.SIGCONT))
	l.maintenance(true)
	l.Must(r.KillPostmaster())
	l.Await("it is left down", func() bool { return l.member(r)["xlog"] == nil })
	l.refusedFor(l.Leader, r.Name()+" has no PostgreSQL that answers", "switchover", "--force", "--candidate", r.Name())
	if after, _ := l.Leader.PostmasterPID(); after != before {
		t.Error("the primary was stopped")
	}
}

package web

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// typed is what a command prints, whatever its exit code.
func (l *live) typed(n *sandbox.Node, args ...string) string {
	out, _ := l.Command(n, args...).CombinedOutput()
	return string(out)
}

// assessed waits for a member's assessment to be as wanted.
func (l *live) assessed(n *sandbox.Node, wanted func(health.Assessment) bool) (a health.Assessment) {
	l.T.Helper()
	await(l.T, func() string {
		a = health.Assessment{}
		if _, body := get(n.RESTURL() + "/assessment"); json.Unmarshal([]byte(body), &a) != nil || !wanted(a) {
			return "the assessment of " + n.Name() + " is " + body
		}
		return ""
	})
	return a
}

func (l *live) allIsWell(n *sandbox.Node) {
	l.T.Helper()
	l.assessed(n, func(a health.Assessment) bool {
		return a.Severity < health.Warning && a.Writable == health.Yes && a.Failover.Successor != ""
	})
}

// allName waits until every output of that member names the problem, and none says that all is well.
func (l *live) allName(n *sandbox.Node, code health.Code, words string) {
	l.T.Helper()
	l.assessed(n, func(a health.Assessment) bool {
		return slices.ContainsFunc(a.Problems, func(p health.Problem) bool { return p.Code == code })
	})
	await(l.T, func() string {
		_, page := get(n.RESTURL() + "/ui")
		_, metrics := get(n.RESTURL() + "/metrics")
		if !strings.Contains(metrics, fmt.Sprintf("code=%q", code)) {
			return "the metrics lack " + string(code)
		}
		for name, text := range map[string]string{
			"the page": page, "list": l.typed(n, "list"), "why": l.typed(n, "why"), "doctor": l.typed(n, "doctor"),
			"incident": l.typed(n, "incident"),
		} {
			if !strings.Contains(text, words) || strings.Contains(text, "all is well") || strings.Contains(text, "Do:   Nothing") {
				return fmt.Sprintf("%s doesn't say %q, or reassures:\n%s", name, words, text)
			}
		}
		return ""
	})
	l.T.Log(l.typed(n, "list"))
}

func (l *live) commitWaitsForFrozenReceivers(primary *sandbox.Node, replicas []*sandbox.Node) {
	for _, n := range replicas {
		text, err := n.Ask(l.Ctx, "SELECT pid::text FROM pg_stat_wal_receiver")
		l.Must(err)
		pid, err := strconv.Atoi(text)
		l.Must(err)
		l.Must(unix.Kill(pid, unix.SIGSTOP))
		defer func() { l.Must(unix.Kill(pid, unix.SIGCONT)) }()
	}
	_, err := primary.Ask(l.Ctx, "SELECT pg_create_restore_point('unconfirmed')::text || pg_switch_wal()::text")
	l.Must(err)
	l.assessed(primary, func(a health.Assessment) bool {
		return a.Writable == health.No && strings.Contains(a.Headline, "confirms no WAL")
	})
}

func TestEverySurfaceNamesWhatIsWrong(t *testing.T) {
	l := start(t, unhurried())
	primary, replicas := l.whole()
	l.allIsWell(primary)
	says(t, l.Regent(primary, "", "switchover", "--dry-run"), primary.Name()+` would hand over to n\d: it comes first`, "Expected outage",
		"Nothing was changed")

	onReplicas := func(do func(n *sandbox.Node)) {
		for _, n := range replicas {
			do(n)
		}
	}
	const tag = "\ntags: {nofailover: true}\npostgresql:\n"
	amend := func(from, to string) {
		onReplicas(func(n *sandbox.Node) {
			testcluster.Must(t, n.AmendConfig(from, to))
			l.Regent(n, "", "reload", "demo", n.Name(), "--force")
		})
	}
	amend("\npostgresql:\n", tag)
	l.allName(primary, health.NoSuccessor, "is tagged nofailover")
	await(t, func() string {
		if out := l.typed(primary, "switchover", "--dry-run"); !strings.Contains(out, "would not succeed") ||
			!strings.Contains(out, "nofailover") {
			return out
		}
		return ""
	})
	amend(tag, "\npostgresql:\n")
	l.allIsWell(primary)

	query := func(sql string) {
		onReplicas(func(n *sandbox.Node) {
			_, err := n.Ask(l.Ctx, sql)
			testcluster.Must(t, err)
		})
	}
	query("SELECT pg_wal_replay_pause()::text")
	l.allName(primary, health.ReplayPaused, "pg_wal_replay_resume")
	query("SELECT pg_wal_replay_resume()::text")
	l.allIsWell(primary)

	l.Regent(primary, "", "edit-config", "--force", "-s", "synchronous_mode=true", "-s", "synchronous_mode_strict=true")
	l.assessed(primary, func(a health.Assessment) bool { return a.Failover.KeepsCommits && a.Severity < health.Warning })
	l.Regent(primary, "", "edit-config", "--force", "-p", "synchronous_commit=local")
	l.allName(primary, health.NotSynchronous, "synchronous_commit is local")
	l.Regent(primary, "", "edit-config", "--force", "-p", "synchronous_commit=on")
	l.allIsWell(primary)
	l.commitWaitsForFrozenReceivers(primary, replicas)
	l.allIsWell(primary)
	amend("\npostgresql:\n", "\ntags: {nosync: true}\npostgresql:\n")
	l.allName(replicas[0], health.CommitsBlocked, "synchronous_mode_strict")
	l.assessed(replicas[0], func(a health.Assessment) bool { return a.Writable == health.No })
	l.Regent(primary, "", "edit-config", "--force", "-s", "synchronous_mode=false", "-s", "synchronous_mode_strict=false")
	l.allIsWell(primary)
	if still, _ := l.whole(); still != primary {
		t.Errorf("the primary has changed to %s", still.Name())
	}
}

func TestARejectedParameterIsOneFindingEverywhere(t *testing.T) {
	testset.OnlyAll(t)
	l := start(t, unhurried())
	primary, replicas := l.whole()
	set := func(pair string) string { return l.Regent(primary, "", "edit-config", "--force", "-q", "-p", pair) }
	if out := set("work_mem=9MB"); out != "Configuration changed\n" {
		t.Error(out)
	}
	for _, value := range []string{"64mb", "lots"} {
		says(t, set("work_mem="+value), "work_mem = '"+value+"' is rejected on n1, n2, n3: '9MB' applies instead. Cause: invalid value")
		l.allName(replicas[0], health.ParameterRejected, "is rejected on n1, n2, n3")
		testcluster.Must(t, primary.AwaitAnswer(l.Ctx, "SHOW work_mem", "9MB"))
	}
	for _, command := range []string{"list", "why", "doctor"} {
		if out := l.typed(primary, command); strings.Count(out, "is rejected") != 1 {
			t.Errorf("%s doesn't say it once:\n%s", command, out)
		}
	}
	set("work_mem=64MB")
	l.allIsWell(primary)
	says(t, set("wal_level=logic"), "wal_level = 'logic' is rejected on n1, n2, n3: 'replica' applies")
	set("wal_level=null")
	testcluster.Must(t, primary.AmendConfig("\npostgresql:\n", "\npostgresql:\n  parameters_primary: {wrok_mem: 1MB}\n"))
	l.Regent(primary, "", "reload", "demo", primary.Name(), "--force")
	l.allName(replicas[0], health.ParameterRejected, "wrok_mem is rejected on "+primary.Name()+": it is ignored")
}

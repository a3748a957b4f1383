package clients

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// teller is the callback for all events. It records when it begins and ends, and behaves as the file "mood" in the
// node's directory says.
const teller = `#!/bin/sh
node=${PWD##*/}
echo "$node $2 $3" >>"$1/told"
case $(cat mood 2>/dev/null) in
hang) exec sleep 1000 ;;
fail) echo "no such address" >&2; exit 3 ;;
flood) while :; do echo yes; done ;;
slow) sleep 0.3 ;;
esac
echo "$node $2 $3 done" >>"$1/told"
`

// hook is the script for pre_promote and before_stop. Its first argument names the hook, and the file of that name says
// what it does.
const hook = `#!/bin/sh
echo "${PWD##*/} $2" >>"$1/told"
case $(cat "$2" 2>/dev/null) in
hang) exec sleep 1000 ;;
fail) echo "not today" >&2; exit 3 ;;
esac
`

// stage is a cluster whose callbacks record their calls.
type stage struct {
	*world
	notes  string
	script string
}

func raise(t *testing.T) *stage {
	t.Helper()
	if testing.Short() {
		t.Skip("takes half a minute: real clusters are left out of -short")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	s := &stage{world: &world{T: t, Kit: testcluster.Kit{T: t, Ctx: ctx}, clients: map[string]database{}}, notes: t.TempDir()}
	s.script = s.write("teller", teller)
	run := s.write("hook", hook) + " " + s.notes
	section := fmt.Sprintf("pre_promote: %s pre_promote\nbefore_stop: %s before_stop\ncallbacks:\n", run, run)
	for _, on := range []string{"on_start", "on_stop", "on_restart", "on_reload", "on_role_change"} {
		section += fmt.Sprintf("  %s: %s %s\n", on, s.script, s.notes)
	}
	s.startCluster(sandbox.RaftStore, nil, section)
	return s
}

func (s *stage) write(name, text string) string {
	s.Helper()
	path := filepath.Join(s.notes, name)
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		s.Fatal(err)
	}
	return path
}

// told returns the recorded lines. Given a node's name, it returns only that node's lines, without the name.
func (s *stage) told(node string) []string {
	s.Helper()
	text, err := os.ReadFile(filepath.Join(s.notes, "told"))
	if err != nil {
		s.Fatal(err)
	}
	var lines []string
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if own, is := strings.CutPrefix(line, node+" "); is || node == "" {
			lines = append(lines, own)
		}
	}
	return lines
}

// forget clears the recorded lines.
func (s *stage) forget() { s.Helper(); s.write("told", "") }

// hears waits until a node has recorded exactly these calls, ignoring reloads.
func (s *stage) hears(n *sandbox.Node, want ...string) {
	s.Helper()
	for {
		got := slices.DeleteFunc(s.told(n.Name()), func(l string) bool { return strings.HasPrefix(l, "on_reload") })
		if slices.Equal(got, want) {
			return
		}
		s.wait("%s was told %q, want %q", n.Name(), got, want)
	}
}

func (s *stage) wait(format string, args ...any) {
	s.Helper()
	select {
	case <-time.After(10 * time.Millisecond):
	case <-s.Ctx.Done():
		s.Fatalf(format, args...)
	}
}

// done returns the two lines that one call records.
func done(event string) []string { return []string{event, event + " done"} }

func (s *stage) whole() *sandbox.Node {
	s.Helper()
	n := s.Whole()
	for _, member := range s.Nodes() { // a standby may stream before its agent can offer it as a candidate
		s.Must(member.AwaitHealthy(s.Ctx))
	}
	return n
}

// mood sets how a node's script behaves. Empty means that it succeeds.
func (s *stage) mood(n *sandbox.Node, file, how string) {
	s.Helper()
	s.Must(os.WriteFile(filepath.Join(filepath.Dir(n.ConfigFile()), file), []byte(how), 0o644))
}

func TestScriptsAreToldWhatBecomesOfPostgreSQL(t *testing.T) {
	s := raise(t)
	first := s.whole()
	for _, n := range s.Nodes() {
		role := "replica"
		if n == first {
			role = "primary"
		}
		s.hears(n, done("on_start "+role)...)
	}

	s.forget()
	s.Must(first.RestartPostgres(s.Ctx))
	s.hears(first, append([]string{"before_stop"}, done("on_restart primary")...)...)
	s.whole()

	s.forget()
	s.Must(first.PatchConfig(s.Ctx, `{"postgresql": {"parameters": {"work_mem": "5MB"}}}`))
	for _, n := range s.Nodes() {
		for !slices.ContainsFunc(s.told(n.Name()), func(l string) bool { return strings.HasPrefix(l, "on_reload") }) {
			s.wait("%s isn't told of the reload", n.Name())
		}
	}

	s.forget()
	s.Must(first.Signal(sandbox.Agent, syscall.SIGHUP))
	for !slices.Contains(s.told(first.Name()), "on_reload primary") {
		s.wait("%s isn't told of a reload that changes no setting", first.Name())
	}

	s.forget()
	s.Must(first.KillPostmaster())
	s.hears(first, done("on_start primary")...)
	s.whole()

	s.forget()
	second := s.other(first)
	s.mood(first, "mood", "slow")
	_, err := first.Switchover(s.Ctx, first.Name(), second.Name())
	s.Must(err)
	s.hears(first, append(append([]string{"before_stop"}, done("on_stop demoted")...), done("on_role_change replica")...)...)
	s.hears(second, append([]string{"pre_promote"}, done("on_role_change primary")...)...)
	all := s.told("")
	if end, begin := slices.Index(all, first.Name()+" on_stop demoted done"),
		slices.Index(all, second.Name()+" on_role_change primary"); end > begin {
		t.Errorf("the new primary's script began before that of the old one had ended: %q", all)
	}

	s.whole()
	s.forget()
	s.Must(second.StopAgent(s.Ctx))
	s.hears(second, append([]string{"before_stop"}, done("on_stop primary")...)...)
}

func TestScriptsThatMisbehave(t *testing.T) {
	s := raise(t)
	s.Must(s.whole().PatchConfig(s.Ctx, `{"regent": {"stop_wait": 2}}`))
	s.hooksAreHeeded()
	s.anAgentEndsInTime(2 * time.Second)
	s.Must(s.whole().PatchConfig(s.Ctx, `{"regent": {"stop_wait": null}}`))
	s.callbacksDelayNoSwitchover()
}

// hooksAreHeeded checks that another member is promoted if pre_promote fails, and that before_stop cannot prevent a
// stop.
func (s *stage) hooksAreHeeded() {
	for _, how := range []string{"fail", "hang"} {
		primary := s.whole()
		to := s.other(primary)
		s.forget()
		s.mood(to, "pre_promote", how)
		s.mood(primary, "before_stop", how)
		began := time.Now()
		_, err := primary.Switchover(s.Ctx, primary.Name(), to.Name())
		now := s.whole()
		s.Logf("%s: after %v %s leads: %v", how, time.Since(began).Round(time.Millisecond), now.Name(), err)
		if now == to || !slices.Contains(s.told(to.Name()), "pre_promote") {
			s.Errorf("%s leads, and its pre_promote would have to %s: %q", now.Name(), how, s.told(to.Name()))
		}
		if !slices.Contains(s.told(primary.Name()), "before_stop") {
			s.Error("before_stop wasn't run")
		}
		s.mood(to, "pre_promote", "")
		s.mood(primary, "before_stop", "")
	}
}

// callbacksDelayNoSwitchover leaves the cluster without a script.
func (s *stage) callbacksDelayNoSwitchover() {
	primary := s.whole()
	client := database{s.world, s.DSN()}
	for _, how := range []string{"", "hang", "fail", "flood", "missing"} {
		for _, n := range s.Nodes() {
			s.mood(n, "mood", how)
		}
		if how == "missing" {
			s.Must(os.Remove(s.script))
		}
		to := s.other(primary)
		began := time.Now()
		_, err := primary.Switchover(s.Ctx, primary.Name(), to.Name())
		s.Must(err)
		for {
			if got, err := client.leadsTo(s.Ctx); err == nil && got == to.Name() {
				break
			}
			s.wait("%s doesn't take writes", to.Name())
		}
		took := time.Since(began)
		s.Logf("scripts %-9q: the switchover took %4d ms", how, took.Milliseconds())
		if took > 5*time.Second && !testset.Stress() { // stop_wait is 10 s
			s.Errorf("scripts that %s: the switchover took %v", how, took)
		}
		primary = s.whole()
		for how == "hang" && time.Since(began) < 2*s.TTL() { // the lease must be renewed meanwhile
			s.wait("too late")
		}
		if now := s.whole(); now != to {
			s.Errorf("scripts %q: %s leads, not %s", how, now.Name(), to.Name())
		}
	}
}

// anAgentEndsInTime checks that an agent exits in time although its last callback hangs.
func (s *stage) anAgentEndsInTime(stopWait time.Duration) {
	n := s.whole()
	s.mood(n, "mood", "hang")
	began := time.Now()
	s.Must(n.StopAgent(s.Ctx))
	took := time.Since(began)
	s.Logf("an agent whose script hangs ends after %v", took.Round(time.Millisecond))
	if took < stopWait || took > stopWait+3*time.Second && !testset.Stress() {
		s.Errorf("it took %v, want %v", took, stopWait)
	}
	s.Must(n.PowerOn())
}

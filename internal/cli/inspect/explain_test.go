package inspect_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/cli/clitest"
	"github.com/pgregent/regent/internal/explain/story/storytest"
)

// writeJournal is an agent's evening: it starts an hour before noon's "now", sees its
// world, waits through quiet heartbeats, and is asked to end.
func writeJournal(t *testing.T, dir string) {
	t.Helper()
	w := storytest.Open(t, dir)
	start := clitest.Noon().Add(-time.Hour).Truncate(time.Second)
	at := func(s int) time.Time { return start.Add(time.Duration(s) * time.Second) }
	w.Step(storytest.Fact{At: at(0), Event: events.AgentStarted{Node: "pg01", Scope: "demo", Version: "0.1.0", Boot: "b",
		Settings: events.Settings{TTL: 30 * time.Second, LoopWait: 10 * time.Second, RetryTimeout: 10 * time.Second}}})
	w.Step(storytest.Fact{At: at(1), Event: events.KeeperFound{}})
	w.Step(storytest.Fact{At: at(1), Event: events.PostgresObserved{State: events.PostgresState{Data: events.DataDir{
		Content: events.DataEmpty, GivenUp: &events.GivenUp{Timeline: 1, Fork: 0x5000148, End: 0x5001CC0},
	}}}})
	w.Step(storytest.Fact{At: at(1), Event: events.ClusterObserved{
		View: events.ClusterView{Revision: 1}, Read: events.Instant(at(1).UnixNano() % int64(24*time.Hour)),
	}})
	for i := range 10 {
		w.Step(storytest.Fact{At: at(10 + 10*i), Event: events.Tick{}})
	}
	w.Step(storytest.Fact{At: at(3000), Event: events.ShutdownRequested{By: "SIGTERM"}})
	w.Close()
}

func TestTheLastLinesAreReadFromTheJournalsEndAlone(t *testing.T) {
	w := clitest.New(t)
	dir := filepath.Join(w.Dir, "journal")
	for range 4 { // each run begins a segment
		writeJournal(t, dir)
	}
	segments, _ := filepath.Glob(filepath.Join(dir, "0*"))
	watch, err := syscall.InotifyInit1(syscall.IN_NONBLOCK | syscall.IN_CLOEXEC)
	if err != nil || len(segments) != 4 {
		t.Fatal(err, segments)
	}
	defer syscall.Close(watch)
	if _, err := syscall.InotifyAddWatch(watch, segments[1], syscall.IN_ACCESS); err != nil {
		t.Fatal(err)
	}
	show := func(readsOld bool, args ...string) string {
		out, errs, code := w.Run(append([]string{"journal", "show", "--dir", dir}, args...)...)
		if n, _ := syscall.Read(watch, make([]byte, 4096)); code != 0 || n > 0 != readsOld {
			t.Errorf("%q: exit %d, an old segment was read: %v; %s", args, code, n > 0, errs)
		}
		return out
	}
	if last, all := show(false, "-n", "5"), show(true); strings.Count(last, "\n") != 5 || !strings.HasSuffix(all, last) {
		t.Errorf("the last five lines are:\n%s", last)
	}
}

func TestJournalCommands(t *testing.T) {
	w := clitest.New(t)
	dir := filepath.Join(w.Dir, "journal")
	writeJournal(t, dir)
	w.Write("scope: demo\nraft: {self_addr: 'h:1'}\nregent: {journal: {dir: " + dir + "}}\n")

	told, errs, code := w.Run("journal", "show")
	if code != 0 || errs != "" {
		t.Fatalf("exit %d: %s", code, errs)
	}
	for _, want := range []string{
		"2026-11-22 21:08:02.000  #1  agent pg01 started in cluster demo, version 0.1.0  =>  ",
		"init -> joining: ", "quiet for 1m30s, 10 routine events, still joining\n", "2026-11-22 21:58:02.000  #", "asked to end by SIGTERM",
		"-> stopping: ",
	} {
		if !strings.Contains(told, want) {
			t.Errorf("%q is missing in:\n%s", want, told)
		}
	}
	all, _, _ := w.Run("journal", "show", "--all", "--dir", dir)
	if n := strings.Count(all, "heartbeat"); n != 10 || strings.Contains(all, "quiet for") {
		t.Errorf("%d heartbeats in:\n%s", n, all)
	}
	if last, _, _ := w.Run("journal", "show", "-an2"); strings.Count(last, "\n") != 2 || !strings.HasSuffix(all, last) {
		t.Errorf("the last two lines are:\n%s", last)
	}
	if some, _, _ := w.Run("journal", "show", "-a", "--since", "21:08:12", "--until", "2026-11-22T20:08:32Z"); strings.Count(some, "\n") != 3 {
		t.Errorf("from 21:08:12 to 21:08:32 there are three heartbeats, told:\n%s", some)
	}
	lines, _, _ := w.Run("journal", "show", "-f", "json")
	for line := range strings.SplitSeq(strings.TrimSpace(lines), "\n") {
		var c struct {
			Seq                                          int
			Time                                         time.Time
			Event, Fact, From, To, Trigger, Rule, Reason string
			Actions                                      []string
		}
		if err := json.Unmarshal([]byte(line), &c); err != nil || c.Seq == 0 || c.Event == "" || c.Rule == "" || c.Time.IsZero() {
			t.Errorf("%v: %s", err, line)
		}
	}
	if out, errs, code := w.Run("journal", "verify"); code != 0 ||
		!strings.Contains(out, "The journal is sound: 1 segment, 0 marked gaps.\n") {
		t.Errorf("exit %d: %s%s", code, out, errs)
	}
	out, errs, code := w.Run("journal", "replay")
	if code != 0 ||
		!strings.Contains(out, "from record 1 on, written by build test: not compared, because it is another build (--any compares it)\n") ||
		!strings.Contains(out, " decisions not compared (of another build") {
		t.Errorf("exit %d: %s%s", code, out, errs)
	}
	out, errs, code = w.Run("journal", "replay", "--any")
	if code != 0 || !strings.Contains(out, " decisions compared and equal, up to record ") || strings.Contains(out, "0 decisions compared") {
		t.Errorf("exit %d: %s%s", code, out, errs)
	}
}

func TestReplayFailsOnADecisionThatDiffers(t *testing.T) {
	w := clitest.New(t)
	dir := filepath.Join(w.Dir, "journal")
	j := storytest.Open(t, dir)
	j.Step(storytest.Fact{At: clitest.Noon(), Event: events.AgentStarted{Node: "pg01", Scope: "demo", Boot: "b"}})
	j.Fact(storytest.Fact{At: clitest.Noon(), Event: events.Tick{}}, `{}`)
	j.Decided(clitest.Noon(), fsm.Derived{From: fsm.Init, To: fsm.Leading, Rule: "init/usurp", Text: "because I can"})
	j.Close()
	out, errs, code := w.Run("journal", "replay", "--any", "--dir", dir)
	if code != 1 || !strings.Contains(errs, "differs") || !strings.Contains(errs, "because I can") && !strings.Contains(errs, "leading") {
		t.Errorf("exit %d: %s%s", code, out, errs)
	}
}

func TestVerifyFailsOnDamage(t *testing.T) {
	w := clitest.New(t)
	dir := filepath.Join(w.Dir, "journal")
	writeJournal(t, dir)
	files, err := filepath.Glob(filepath.Join(dir, "*.journal"))
	if err != nil || len(files) != 1 {
		t.Fatalf("%v, %v", files, err)
	}
	raw, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	raw[len(raw)/2] ^= 1
	if err := os.WriteFile(files[0], raw, 0o600); err != nil {
		t.Fatal(err)
	}
	out, errs, code := w.Run("journal", "verify", "--dir", dir)
	if code != 1 || !strings.Contains(out, "problem: ") || !strings.Contains(errs, "is damaged: 1 problem\n") {
		t.Errorf("exit %d: %s%s", code, out, errs)
	}
}

func TestJournalCommandsSayWhichDirectoryIsMissing(t *testing.T) {
	w := clitest.New(t)
	file := filepath.Join(w.Dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for want, args := range map[string][]string{
		"Error: Which journal? Give its directory by --dir": {"journal", "show"},
		"can't be read: no such file or directory":          {"why", "--dir", filepath.Join(w.Dir, "nowhere")},
		"is not a directory":                                {"journal", "verify", "--dir", file},
		"Unable to parse the time \"yesterday\"":            {"journal", "show", "--dir", w.Dir, "--since", "yesterday"},
		"Error: Got unexpected extra argument (x)":          {"why", "x"},
	} {
		if out, errs, code := w.Run(args...); code == 0 || !strings.Contains(errs, want) {
			t.Errorf("%v: exit %d: %s%s", args, code, out, errs)
		}
	}
}

func TestWhyExplainsNowAndThen(t *testing.T) {
	w := clitest.New(t)
	dir := filepath.Join(w.Dir, "journal")
	writeJournal(t, dir)
	for at, want := range map[string][]string{
		"": {
			"As of 2026-11-22 21:58:02.000 pg01 is stop", "\nlost     7032 bytes of WAL that nobody else has were given up", "what led to it:",
			"init -> joining",
		},
		"2026-11-22 21:30":     {"At 2026-11-22 21:30:00.000 pg01 was joining, since 2026-11-22 21:08:03.000.", "#", "heartbeat", "rejected:"},
		"45m":                  {"At 2026-11-22 21:23:02.476 pg01 was joining"},
		"21:08:02":             {"At 2026-11-22 21:08:02.000 pg01 was init, since 2026-11-22 21:08:02.000.", "agent pg01 started"},
		"2026-11-22T20:00:00Z": {"The journal has nothing from before 2026-11-22 20:00:00.000.\n"},
	} {
		args := []string{"why", "--dir", dir}
		if at != "" {
			args = append(args, "--at", at)
		}
		out, errs, code := w.Run(args...)
		if code != 0 {
			t.Errorf("at %q: exit %d: %s", at, code, errs)
		}
		for _, s := range want {
			if !strings.Contains(out, s) {
				t.Errorf("at %q: %q is missing in:\n%s", at, s, out)
			}
		}
	}
}

func TestFsmPrintsTheTable(t *testing.T) {
	w := clitest.New(t)
	out, _, code := w.Run("fsm", "table")
	for _, e := range fsm.Table() {
		for _, from := range e.From {
			found := false
			for line := range strings.SplitSeq(out, "\n") {
				cells := strings.Split(line, "|")
				found = found || len(cells) == 6 && strings.TrimSpace(cells[1]) == string(from) &&
					strings.TrimSpace(cells[2]) == string(e.Trigger) && strings.TrimSpace(cells[3]) == string(e.To) && strings.TrimSpace(cells[4]) == e.Why
			}
			if !found {
				t.Errorf("%s -%s-> %s is missing", from, e.Trigger, e.To)
			}
		}
	}
	if code != 0 {
		t.Errorf("exit %d", code)
	}
	for format, want := range map[string]string{"mermaid": "stateDiagram", "dot": "digraph"} {
		if out, _, code := w.Run("fsm", "graph", "-f", format); code != 0 || !strings.Contains(out, want) || !strings.Contains(out, "leading") {
			t.Errorf("%s: exit %d:\n%s", format, code, out)
		}
	}
	if out, _, _ := w.Run("fsm", "table", "-f", "markdown"); out != fsm.Markdown() {
		t.Error("the Markdown is another document")
	}
}

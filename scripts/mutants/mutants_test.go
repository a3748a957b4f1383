package main

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestMain(m *testing.M) {
	serveAsInit()
	os.Exit(m.Run())
}

func write(t *testing.T, files map[string]string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

const lease = `package lease

func leads(holds bool, now, end int) bool {
	if end == 0 {
		return false
	}
	return holds && now < end
}
`

func TestWhatTheTestsMissSurvives(t *testing.T) {
	if testing.Short() {
		t.Skip("it compiles a test program")
	}
	write(t, map[string]string{"go.mod": "module example\n\ngo 1.27\n", "lease/lease.go": lease, "lease/lease_test.go": `package lease

import "testing"

func TestLeads(t *testing.T) {
	t.Run("in time (a+b)", func(t *testing.T) {
		if !leads(true, 1, 2) {
			t.Fail()
		}
	})
	t.Run("too late", func(t *testing.T) {
		if leads(true, 3, 2) {
			t.Fail()
		}
	})
}
`})
	example := target{files: []string{"lease/lease.go"}, packages: []string{"lease"}, skip: "^$"}
	all, overlay, err := example.instrument()
	if err != nil {
		t.Fatal(err)
	}
	killers, err := example.try(t.Context(), "out", overlay, all, 2)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, m := range all {
		got = append(got, strings.TrimPrefix(m.name, "lease/lease.go leads: ")+map[bool]string{true: ": survives"}[killers[m.name] == ""])
	}
	want := []string{
		"negate end == 0", "remove end == 0: survives",
		"negate holds && now < end", "remove holds && now < end", "drop holds: survives", "drop now < end", "shift now < end: survives",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if report(all, killers, map[string]string{all[1].name: "why", all[4].name: "why"}, len(all)) == nil {
		t.Error("an unexplained survivor passes")
	}
	if err := report(all, killers, map[string]string{all[1].name: "why", all[4].name: "why", all[6].name: "why"}, len(all)); err != nil {
		t.Errorf("explained survivors fail: %v", err)
	}
	for _, expected := range []string{"lease TestLeads/too_late", "lease TestRenamed"} {
		example.expected = map[string]string{all[5].name: expected, all[6].name: expected}
		_, overlay, err := example.instrument()
		if n := strings.Count(overlay["lease/lease.go"], "mutant"); err != nil || n != 2 {
			t.Errorf("%d mutants are compiled for a sample of 2: %v", n, err)
		}
		for _, tried := range [][]mutant{all[5:6], all[5:7]} {
			killers, err := example.try(t.Context(), "out", overlay, tried, 2)
			if err != nil || killers[all[5].name] != "TestLeads/too_late" || killers[all[6].name] != "" {
				t.Errorf("expecting %s changes the result: %q, %v", expected, killers, err)
			}
		}
	}
}

const vote = `package vote

type stage string

type vote struct {
	stage stage
	by    *vote
	err   error
	n     int
	seen  []int
}

type refusal struct{}

func (refusal) Error() string { return "refused" }

func two() (int, bool) { return 2, true }

func (v *vote) give(at int) (ok bool) {
	v.stage, v.by, _ = "given", nil, 0
	if v.err = (refusal{}); at == 1 {
		v.n, ok = two()
	}
	for i := 0; i != 1; i++ {
		v.n++
	}
	v.n += at
	v.seen = append(v.seen, at)
	return ok
}

type tally map[int]string

const first = 1

var _ = tally{first: "a key of a map is no field"}

func votes(key string) map[string][]*vote {
	return map[string][]*vote{key: {{stage: "given", by: &vote{n: 1}}}}
}
`

func TestAssignmentsAndFieldsAreOmittedOneByOne(t *testing.T) {
	write(t, map[string]string{"go.mod": "module example\n\ngo 1.27\n", "vote/vote.go": vote, "vote/vote_test.go": `package vote

import "testing"

func TestVote(t *testing.T) {
	v := vote{by: &vote{}}
	if v.give(1); v.stage != "given" || v.n != 4 || len(v.seen) != 1 || votes("a")["a"][0].by.n != 1 {
		t.Fail()
	}
}
`})
	example := target{files: sources([]string{"vote"}, nil), packages: []string{"vote"}, skip: "^$"}
	all, overlay, err := example.instrument()
	if err != nil {
		t.Fatal(err)
	}
	all = slices.DeleteFunc(all, func(m mutant) bool { return !strings.Contains(m.name, ": omit ") })
	killers, err := example.try(t.Context(), "out", overlay, all, 2)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, m := range all {
		_, what, _ := strings.Cut(m.name, ": omit ")
		got = append(got, what+map[bool]string{true: ": survives"}[killers[m.name] == ""])
	}
	want := []string{
		`v.stage = "given"`, "v.by = nil: survives", "v.err = (refusal{}): survives", "v.n, ok = two()", "v.n++", "v.n += at",
		"v.seen = append(v.seen, at)", `vote{stage: "given"}: survives`, "vote{by: &vote{n: 1}}", "vote{n: 1}",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

const fence = `package fence

import (
	"fmt"
	"time"
)

const margin = 2

func arm(d, budget time.Duration, why string) time.Duration { return d }

func fence(d time.Duration, names []string) time.Duration {
	arm(0, 0, fmt.Sprintf("%d members", max(len(names), 1)))
	return arm(min(d, margin), time.Duration(len(names)), "the lease of "+min(names[0], names[1]))
}
`

func TestArgumentsAreZeroedExceptInMessages(t *testing.T) {
	write(t, map[string]string{"go.mod": "module example\n\ngo 1.27\n", "fence/fence.go": fence, "fence/fence_test.go": `package fence

import "testing"

func TestFence(t *testing.T) {
	if fence(3, []string{"a", "b"}) != 2 {
		t.Fail()
	}
}
`, "fence/world_test.go": "package fence\n\nimport \"testing\"\n\nfunc TestLeftOut(t *testing.T) { t.Fail() }\n"})
	example := target{files: sources([]string{"fence"}, nil), packages: []string{"fence"}, skip: "^$"}
	all, overlay, err := example.instrument()
	if err := errors.Join(err, example.skipTestsIn([]string{"fence/world*"})); err != nil {
		t.Fatal(err)
	}
	killers, err := example.try(t.Context(), "out", overlay, all, 2)
	var got []string
	for _, m := range all {
		_, what, _ := strings.Cut(m.name, ": zero ")
		got = append(got, what+map[bool]string{true: ": survives"}[killers[m.name] == ""])
	}
	want := []string{"min(d, margin) in arm", "d in min", "margin in min", "time.Duration(len(names)) in arm: survives"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

// The sample compiles only its own mutants.
func TestAllMutantsCompile(t *testing.T) {
	if testing.Short() {
		t.Skip("it compiles the tests of all areas")
	}
	t.Chdir("../..")
	for _, area := range areas() {
		_, overlay, err := area.instrument()
		if err == nil {
			_, err = area.build(t.Context(), t.TempDir(), overlay, area.packages)
		}
		if err != nil {
			t.Error(err)
		}
	}
}

func TestEveryFileThatDecidesIsMutated(t *testing.T) {
	t.Chdir("../..")
	files := project().files
	for _, file := range []string{"fsm/stop.go", "fsm/succession/race.go", "fsm/quorum/next.go", "fsm/cutover/next.go"} {
		if !slices.Contains(files, file) {
			t.Errorf("%s is not mutated", file)
		}
	}
	for _, file := range describing {
		if _, err := os.Stat(file); err != nil || slices.Contains(files, file) {
			t.Errorf("the exception for %s has no effect: %v", file, err)
		}
	}
}

func TestTheRowsOfATableAreMutated(t *testing.T) {
	write(t, map[string]string{"bars/bars.go": `package bars

var bars = []func(member) (bool, string){
	func(m member) (bool, string) { return m.down, "down" },
	func(m member) (bool, string) { return m.paused && m.idle, "paused" },
	func(m member) (bool, string) { return true, "always" },
}
`})
	all, _, err := target{files: []string{"bars/bars.go"}}.instrument()
	var got []string
	for _, m := range all {
		got = append(got, strings.TrimPrefix(m.name, "bars/bars.go bars: "))
	}
	want := []string{
		"negate m.down", "remove m.down", "negate m.paused && m.idle", "remove m.paused && m.idle", "drop m.paused", "drop m.idle",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestTheListOfEquivalentsIsChecked(t *testing.T) {
	all := []mutant{{name: "a"}, {name: "b"}}
	write(t, map[string]string{"good": "# words\na\nb\n    why\n", "no reason": "a\n", "does not exist": "c\n    why\n"})
	if reasons, err := project().readEquivalents("good", all); err != nil || reasons["a"] != "why" || reasons["b"] != "why" {
		t.Errorf("%v, %v", reasons, err)
	}
	for _, file := range []string{"no reason", "does not exist"} {
		if _, err := project().readEquivalents(file, all); err == nil || strings.Count(err.Error(), file) != 2 {
			t.Errorf("%s: %v", file, err)
		}
	}
}

const cleaner = `package cleaner

import (
	"log/slog"
	"os"
	"syscall"
)

func clean(log *slog.Logger, dir string, pid int) {
	if dir == "" {
		log.Warn("nothing to clean", "pid", pid)
	}
	_ = os.RemoveAll(dir)
	syscall.Kill(pid, 0)
	os.Chmod(dir, 0o700)
}

func plumbing(n int) bool { return n > 0 }
`

func TestCodeWithEffectsLosesCallsAndReachesNothingOutsideItsTest(t *testing.T) {
	if testing.Short() {
		t.Skip("it compiles a test program")
	}
	outside := func(parent string) string { // where tests keep their servers' sockets
		dir, err := os.MkdirTemp(parent, "regent-")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = os.Remove(dir) })
		return dir
	}
	write(t, map[string]string{"go.mod": "module example\n\ngo 1.27\n", "cleaner/cleaner.go": cleaner, "cleaner/cleaner_test.go": `package cleaner

import (
	"os"
	"testing"
)

func TestClean(t *testing.T) {
	dir := t.TempDir()
	clean(nil, dir, os.Getpid())
	_, left := os.Stat(dir)
	_, seen := os.Stat("` + outside("/tmp") + `")
	_, shared := os.Stat("` + outside("/dev/shm") + `")
	if left == nil || seen == nil || shared == nil || os.Getppid() != 1 || os.WriteFile("beside", nil, 0o600) == nil {
		t.Fail()
	}
}
`})
	example := target{files: []string{"cleaner/cleaner.go"}, packages: []string{"cleaner"}, effects: true, except: []string{"plumbing"}}
	all, overlay, err := example.instrument()
	if err != nil {
		t.Fatal(err)
	}
	killers, err := example.try(t.Context(), "out", overlay, all, 2)
	if errors.Is(err, os.ErrPermission) {
		t.Skip("this user may not create namespaces")
	}
	var got []string
	for _, m := range all {
		got = append(got, strings.TrimPrefix(m.name, "cleaner/cleaner.go clean: ")+map[bool]string{true: ": survives"}[killers[m.name] == ""])
	}
	want := []string{
		"omit _ = os.RemoveAll(dir)", "omit syscall.Kill(pid, 0): survives", "zero pid in syscall.Kill: survives",
		"omit os.Chmod(dir, 0o700): survives",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestTheAreasNameWhatExists(t *testing.T) {
	t.Chdir("../..")
	for _, area := range areas() {
		var code []byte
		for _, file := range area.files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Error(err)
			}
			code = append(code, text...)
		}
		for _, name := range slices.Concat(append(slices.Collect(maps.Values(area.parts)), area.except)...) {
			if !regexp.MustCompile(`(?m)^func (\(.*?\) )?` + name + `\b`).Match(code) {
				t.Errorf("%s has no function %s", area.name, name)
			}
		}
	}
	if got, err := named([]string{"fsm/stop.go", "deletion"}); err != nil || len(got) != 2 || len(got[0].only) != 1 || len(got[1].only) < 2 {
		t.Errorf("a file and an area give %+v, %v", got, err)
	}
}

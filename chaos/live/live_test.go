package live

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// testOptions returns options for running scripts in the test's directory.
func testOptions(t *testing.T) Options {
	t.Helper()
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	if err := testbed.Refused(); err != nil {
		pgtest.Need(t, err.Error())
	}
	bin := filepath.Dir(pgtest.Binary(t, "regent"))
	o := Options{
		Dir: pgtest.SocketDir(t), Bin: bin, PGBin: pgtest.BinDir(t), Out: t.Output(),
	}
	for _, k := range sandbox.StoreKinds() {
		if program := k.Program(); program != "" {

			if _, err := os.Stat(filepath.Join(bin, program)); err != nil {
				pgtest.Need(t, "no server of "+string(k)+": scripts/"+program+"-server.sh builds one")
			}
		}
	}
	return o
}

// TestTheMatrixOfModes replays takeovers in the synchronous modes. `make chaos-modes` has all cells.
func TestTheMatrixOfModes(t *testing.T) {
	for i, row := range []string{"killed-quorum", "frozen-two", "alone-quorum", "alone-strict"} {
		t.Run(row, func(t *testing.T) {
			if i >= 2 {
				testset.OnlyAll(t)
			}
			o := testOptions(t)
			o.Pace, o.Row, o.Stores = Modes, row, []sandbox.StoreKind{sandbox.Etcd3Store}
			replayAll(t, o, 1)
		})
	}
}

const logTimeWidth = len("2006-01-02 15:04:05,000 ")

var logTime = regexp.MustCompile(`^[\d-]{10} [\d:,]{12} `)

// tails logs the end of the agents' logs of a failed row, because the files are removed with the test's directory. It
// merges the logs by time, so that the end shows all members.
func tails(t *testing.T, r Result) {
	t.Helper()
	logs, err := filepath.Glob(filepath.Join(r.Folder, "c", "*", "agent.log"))
	if err != nil {
		t.Fatal(err)
	}
	var merged []string
	for _, file := range logs {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Error(err)
		}
		when := ""
		for line := range strings.Lines(string(text)) {
			stamp := logTime.FindString(line)
			when = cmp.Or(stamp, when)
			merged = append(merged, fmt.Sprintf("%-*s%s %s", logTimeWidth, when, filepath.Base(filepath.Dir(file)), line[len(stamp):]))
		}
	}
	slices.SortStableFunc(merged, func(a, b string) int { return cmp.Compare(a[:logTimeWidth], b[:logTimeWidth]) })
	_, _ = fmt.Fprintf(t.Output(), "the end of the agents' logs:\n%s", strings.Join(merged[max(0, len(merged)-120):], ""))
}

func scripts(t *testing.T) []*Script {
	t.Helper()
	all, err := Scripts()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// TestAConditionHoldsOrItDoesNot evaluates every condition of the language on a healthy cluster, once true and once
// false. A condition that cannot fail proves nothing.
func TestAConditionHoldsOrItDoesNot(t *testing.T) {
	testOptions(t) // skips the whole test, if need be
	asked := map[string]map[bool]bool{}
	t.Run("without sites", func(t *testing.T) { askConditions(t, "testdata/conditions", header, asked) })
	t.Run("with sites", func(t *testing.T) {
		askConditions(t, "testdata/conditions-sites", header+"layouts 1+1+1\n", asked)
	})
	t.Run("with a witness", func(t *testing.T) {
		askConditions(t, "testdata/conditions-witness", header+"layouts 2+2+witness\n", asked)
	})
	for _, v := range Verbs() {
		elsewhere := v.Form == routesTo || v.Needs == withApplication // in the packages testbed and e2e/connect
		if v.holds != nil && !elsewhere && len(asked[v.Form]) != 2 {
			t.Errorf("%q was asked %v only", v.Form, asked[v.Form])
		}
	}
}

// askConditions plays a file's lines on the cluster that the header describes, and records how each condition was asked.
func askConditions(t *testing.T, file, header string, asked map[string]map[bool]bool) {
	t.Helper()
	const rest = "\ndo wait 0s\nexpect lost rows at most 0\n"
	script, err := Parse("conditions", header+rest)
	if err != nil {
		t.Fatal(err)
	}
	o := testOptions(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	l, err := newLab(ctx, script.labOn(sandbox.RaftStore), o, filepath.Join(o.Dir, "lab"))
	t.Cleanup(func() {
		if err := l.close(false); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	r := newRun(l, script)
	if err := r.settle(ctx); err != nil {
		t.Fatal(err)
	}
	playing, over := context.WithCancel(ctx)
	defer func() { over(); r.work.Wait() }()
	r.over = playing
	for line := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n") {
		want, words, _ := strings.Cut(line, " ")
		s, err := Parse("x", header+words+rest)
		if err != nil {
			t.Fatal(err)
		}
		step := s.Steps[0]
		err = r.step(ctx, step)
		switch want {
		case "done:":
			if err != nil {
				t.Fatalf("%s: %v", words, err)
			}
			continue
		case "holds:":
			if err != nil {
				t.Errorf("%s: %v", words, err)
			}
		default:
			if err == nil {
				t.Errorf("%s: it holds", words)
			}
		}
		if asked[step.verb.Form] == nil {
			asked[step.verb.Form] = map[bool]bool{}
		}
		asked[step.verb.Form][want == "holds:"] = true
	}
}

// TestAWrongVerdictIsCaught runs the row with two primaries without its allow lines. The verdict must name both broken
// guarantees.
func TestAWrongVerdictIsCaught(t *testing.T) {
	o := testOptions(t)
	text, err := files.ReadFile("scenarios/08-fencing-off.txt")
	if err != nil {
		t.Fatal(err)
	}
	planted := strings.NewReplacer("allow     two primaries\n", "", "allow     lost rows\n", "").Replace(string(text))
	s, err := Parse("planted", planted)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	w := NewSession(o)
	result := w.Play(ctx, s, sandbox.RaftStore, sandbox.Regent)
	result.line(o.Out)
	if result.Outcome != Broken {
		t.Fatalf("%s, with two primaries that nothing allows", result.Outcome)
	}
	why := strings.Join(result.Why, "\n")
	defer func() {
		if t.Failed() {
			tails(t, result)
		}
	}()
	for _, want := range []string{"two primaries: ", "lost rows: "} {
		if !strings.Contains(why, want) {
			t.Errorf("the verdict lacks %q: %s", want, why)
		}
	}
	if result.Outcome != Broken || result.Folder == "" || w.lab != nil {
		t.Errorf("%s, folder %q: a broken row's cluster is kept, and not used again", result.Outcome, result.Folder)
	}
}

package live

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

// These are the sequences that every change must pass. `make chaos-walk` plays all of them.
func TestOrdinaryStepsLoseNothingThatAMemberHas(t *testing.T) {
	selected := map[int][]string{
		2: {
			"hasty t:B s:B t:A s:A", // a rolling restart in a hurry
			"t:A t:B s:A s:B",       // all down, and the older copy comes up first
			"sw:B re:L t:L",
			"t:B p:A t:A s:B s:A", // the leader stops while its server recovers from a crash
		},
		3: {
			"t:C K:A+B w:6 s:A+B+C", // two nodes lose power while the third is down
			"t:A t:B t:C s:B s:A s:C",
		},
	}
	for i, store := range []sandbox.StoreKind{sandbox.RaftStore, sandbox.Etcd3Store} {
		t.Run(string(store), func(t *testing.T) {
			if i > 0 {
				testset.OnlyAll(t)
			}
			for members, sequences := range selected {
				report, err := Walk(t.Context(), Series{Options: testOptions(t), Store: store, Members: members}, sequences, 1, 1)
				for _, r := range report.Failed() {
					tails(t, r)
					t.Errorf("again by hand: regent-chaos walk --store %s %s", store, r.Script)
				}
				if err != nil || len(report.Results) != len(sequences) {
					t.Errorf("%d sequences were played: %v", len(report.Results), err)
				}
			}
		})
	}
}

// The operator names a member that lacks rows. They are lost, and the walk must see that. It must write nothing else.
func TestAWalkSeesLostRowsAndIsQuiet(t *testing.T) {
	o := Series{Options: testOptions(t), Store: sandbox.RaftStore}
	plan, err := o.walks([]string{"t:B t:A s:B fo:B s:A"})
	if err != nil {
		t.Fatal(err)
	}
	session := NewSession(o.Options)
	defer func() { testcluster.Must(t, session.Close(false)) }()
	r := session.Play(t.Context(), plan[0], o.Store, sandbox.Regent)
	r.line(t.Output())
	if r.Outcome != Kept || r.Lost != rowsPerStep || !strings.Contains(strings.Join(r.Notes, "\n"), "given up: 3 rows lost") {
		t.Fatalf("%s, with %d rows lost", r.Outcome, r.Lost)
	}
	if slices.ContainsFunc(session.lab.load.Watcher.Spans(), func(s workload.Span) bool { return s.Writes > 0 }) || r.Acked%rowsPerStep != 0 {
		t.Errorf("the watcher has written, or the writer %d rows", r.Acked)
	}
}

func TestWrongStepsAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		"":            "no steps",
		"t:B fly:A":   `no step "fly"`,
		"t:C":         "A to B",
		"t":           "A to B",
		"t:A+A":       "each once",
		"pause:A":     "nothing behind a colon",
		"w:-1":        "0 to 600",
		"w:soon":      "0 to 600",
		"w:NaN":       "0 to 600",
		"t:A ds s:A ": "no server",
	} {
		if _, err := parseWalk(text, 2, sandbox.RaftStore); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestEveryStepIsInTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/dev/walk.md")
	if err != nil {
		t.Fatal(err)
	}
	for word, form := range walkSteps {
		if !strings.Contains(string(page), "`"+word+"`") && !strings.Contains(string(page), "`"+word+":") {
			t.Errorf("docs/dev/walk.md lacks the step %s", word)
		}
		if _, err := Compose(word, strings.Replace(form, "NODE", "replica", 1)); form != "" && err != nil {
			t.Error(err)
		}
	}
}

func TestPlansHoldEachSequenceOnce(t *testing.T) {
	for _, store := range sandbox.StoreKinds() {
		all, err := Series{Store: store}.walks(nil)
		if err != nil {
			t.Fatal(err)
		}
		seen := map[string]int{}
		for _, s := range all {
			seen[strings.NewReplacer("--members ", "", "'", "").Replace(s.Name)]++
		}
		for text, times := range seen {
			if times != 1 {
				t.Errorf("%s: %q comes %d times", store, text, times)
			}
		}
		t.Logf("%s: %d sequences", store, len(all))
		for _, want := range []string{"2 hasty t:B s:B t:A s:A", "2 t:A t:B s:A s:B", "3 t:A t:B t:C s:B s:A s:C", "3 t:C K:A+B s:A+B+C"} {
			if seen[want] == 0 {
				t.Errorf("%s lacks %q", store, want)
			}
		}
	}
}

package live

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/internal/sandbox"
)

func TestOnlyALateRowIsRepeated(t *testing.T) {
	kept, slow, shaken, bad := Result{Outcome: Kept}, Result{severity: late}, Result{severity: disturbed}, Result{Outcome: Broken}
	for _, c := range []struct {
		name, stress string
		plays        []Result
		passes       bool
	}{
		{"kept", "", []Result{kept}, true},
		{"late once", "", []Result{slow, kept}, true},
		{"late twice", "", []Result{slow, slow}, false},
		{"late, then unsafe", "", []Result{slow, bad}, false},
		{"unsafe", "", []Result{bad}, false},
		{"disturbed", "", []Result{shaken}, false},
		{"not run", "", []Result{{Outcome: NotRun}}, false},
		{"late under stress", "yes", []Result{slow}, true},
		{"disturbed under stress", "yes", []Result{shaken}, true},
		{"unsafe under stress", "yes", []Result{bad}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv("REGENT_TEST_REPEATS", t.TempDir())
			t.Setenv("REGENT_TEST_STRESS", c.stress)
			played := 0
			_, passed := byTheRules(t, func() Result { played++; return append(c.plays, kept)[played-1] })
			if passed != c.passes || played != len(c.plays) {
				t.Errorf("passed: %t, after %d plays", passed, played)
			}
		})
	}
}

func TestLatenessHidesNoPlantedViolation(t *testing.T) {
	mild := map[string]severity{
		"an outage of 1010 ms, not as demanded": late, "streaming after 3 s, not as demanded": late,
		"noticed after 90 ms, not as demanded": late, "a figure that nobody took": late, "three failed writes, not as demanded": disturbed,
	}
	for _, p := range judge.PlantedEvidence() {
		e, want := p.Evidence, mild[p.Name]
		if v := judge.Judge(e); v.OK() || v.Inconclusive() {
			want = late
		}
		e.Broken = append(e.Broken, "slow")
		if got := severityOf(e, map[string]severity{"slow": late}); got != want {
			t.Errorf("%s: severity %d, want %d", p.Name, got, want)
		}
	}
}

func TestFencingStepsGetNoGrace(t *testing.T) {
	for line, want := range map[string]bool{
		"primary is replica": false, "primary is not primary": false, "postmaster of primary is gone": false,
		"primary answers 503 at /primary": false, "replica answers 200 at /primary": true, "replica is primary": true, "other streams": true,
		"keeper of replica is gone": true, "replica is replica": true,
	} {
		s, err := Parse("x", header+"wait for "+line+" within 1s\ndo wait 0s\nexpect lost rows at most 0\n")
		if err != nil {
			t.Fatal(err)
		}
		if got := s.Steps[0].aboutProgress(); got != want {
			t.Errorf("%s: %t", line, got)
		}
	}
	for _, form := range progressForms() {
		if !slices.ContainsFunc(Verbs(), func(v Verb) bool { return v.Form == form }) {
			t.Errorf("there is no condition %q", form)
		}
	}
}

func TestAScriptGoesOnAfterAMissedDeadline(t *testing.T) {
	const begin = header + "do stop agent of replica\ndo start agent of replica\nwait for replica streams within 1ms\n"
	for check, want := range map[string]severity{
		"primary is primary": late, "server of replica is the one it was": disturbed, "primary is not primary": unsafe,
	} {
		t.Run(check, func(t *testing.T) {
			s, err := Parse("late", begin+"expect "+check+"\nexpect lost rows at most 0\n")
			if err != nil {
				t.Fatal(err)
			}
			o := testOptions(t)
			o.Script, o.Stores, o.Pace, o.grace = s, []sandbox.StoreKind{sandbox.RaftStore}, Modes, time.Minute
			report, err := Run(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			if r := report.Results[0]; r.Outcome != Broken || r.severity != want || !strings.Contains(strings.Join(r.Why, "\n"), "not within 1ms") {
				t.Errorf("%s with severity %d, want %d: %q", r.Outcome, r.severity, want, r.Why)
			}
		})
	}
}

package live

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// Regent and Patroni get the same rows on the same store, and no row that only Regent can run.
func TestBesidePatroni(t *testing.T) {
	all := scripts(t)
	o := Options{Pace: Beside, Stores: []sandbox.StoreKind{sandbox.Etcd3Store}}
	rows := map[sandbox.Program][]string{}
	for _, p := range o.plan(all) {
		if p.key.store != sandbox.Etcd3Store || p.key.fencing != "keeper" {
			t.Errorf("%s on %+v", p.script.Name, p.key)
		}
		rows[p.key.program] = append(rows[p.key.program], p.script.Name)
	}
	for _, names := range rows {
		slices.Sort(names)
	}
	ours, theirs := rows[sandbox.Regent], rows[sandbox.Patroni]
	if !slices.Equal(ours, theirs) || len(ours) < 30 || len(rows) != 2 {
		t.Errorf("Regent %v, Patroni %v", ours, theirs)
	}
	for _, name := range []string{"08-fencing-off", "07-no-standby-has-it-all", "23-killed-in-promote"} {
		if slices.Contains(theirs, name) {
			t.Errorf("%s is for Regent alone", name)
		}
	}
	if ttl, loopWait, retry := Beside.Timings(sandbox.Etcd3Store); ttl != 20*time.Second || loopWait != time.Second || retry != 3*time.Second {
		t.Errorf("timings %v %v %v", ttl, loopWait, retry)
	}
}

// For Patroni, exactly the steps that are specific to Regent are skipped.
func TestLinesAboutRegentAreLeftOutForPatroni(t *testing.T) {
	s, err := Parse("x", header+`
do        kill agent of replica
wait for  journal of replica says DCSUnavailable within 1s
expect    noticed of replica at most 1s
expect    outage at most 1s
`)
	if err != nil {
		t.Fatal(err)
	}
	for program, want := range map[sandbox.Program][]bool{
		sandbox.Regent: {false, false, false, false}, sandbox.Patroni: {false, true, true, false},
	} {
		r := newRun(&lab{key: labKey{store: sandbox.Etcd3Store, program: program}}, s)
		var out []bool
		for _, step := range s.Steps {
			out = append(out, r.leftOut(step))
		}
		if !slices.Equal(out, want) {
			t.Errorf("%s: left out %v, want %v", program, out, want)
		}
	}
}

func TestTheTableOfBothSaysWhatWasNotKept(t *testing.T) {
	kept := Result{Script: "03-replica-agent-killed", Store: sandbox.Etcd3Store, Program: sandbox.Regent, Outcome: Kept, Outage: time.Second}
	broken := kept
	broken.Program, broken.Outcome, broken.Lost, broken.Why = sandbox.Patroni, Broken, 7, []string{"it's all gone"}
	var text strings.Builder
	if err := (Report{Pace: Beside, Patroni: "Patroni 3.0.2", Results: []Result{kept, broken}}).Markdown(&text); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"| Patroni 3.0.2, `ttl`", "| 1.00 s | 1.00 s<br>**failed**<br>rows lost: 7 |\n\n", "on patroni, broken: it's all gone\n",
	} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("the table lacks %q:\n%s", want, text.String())
		}
	}
}

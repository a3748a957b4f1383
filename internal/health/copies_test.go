package health

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

func TestACopyIsNotTakenForTheLeader(t *testing.T) {
	for name, c := range map[string]struct {
		report  Report
		retired bool
		leader  events.NodeName
	}{
		"another path":                 {Report{Path: "/test/shop/"}, false, ""},
		"a retired member with a lock": {Report{}, true, ""},
		"its key has just expired":     {Report{Path: "/service/shop/"}, false, "d"},
		"it leads in failsafe mode":    {Report{Failsafe: true}, true, "d"},
	} {
		w := newTrio()
		lose(w.a)
		w.View.Leader, w.b.Path, w.b.Missing = events.Leader{}, "/service/shop/", []Absent{{Name: "d", Retired: c.retired}}
		c.report.Member, c.report.Leads, c.report.Primary = "d", true, true
		w.Reports = append(w.Reports, c.report)
		if got := Assess(*w.Cluster).Leader; got != c.leader {
			t.Errorf("%s: the leader is %q, want %q", name, got, c.leader)
		}
		for _, p := range Assess(*w.Cluster).Problems {
			if p.Member == "d" && strings.Contains(p.Remedy, "Start") {
				t.Errorf("%s: its agent runs, and the advice is %q", name, p.Remedy)
			}
		}
	}
}

func TestTheAdviceIsThatOfTheMemberThatWouldLoseLeast(t *testing.T) {
	w := newTrio()
	lose(w.a)
	w.View.Leader = events.Leader{}
	for _, r := range []*Report{w.b, w.c} {
		r.Phase, r.Trouble = fsm.Racing, Trouble{Code: NoPrimary, Remedy: "promote " + string(r.Member)}
	}
	w.c.Position++
	if got := Assess(*w.Cluster).Problems[0].Remedy; got != "promote c" {
		t.Error(got)
	}
}

func TestNobodyIsToldToStartAMemberThatRunsInAnotherCluster(t *testing.T) {
	for path, want := range map[string]string{"/service/demo/": "n1 runs under another DCS", "": "Start n1 and n2. "} {
		c := Cluster{Reports: []Report{
			{Member: "n1", Path: path},
			{Member: "n3", Path: "/servce/demo/", Trouble: trouble(NoPrimary, "", "Start n1 and n2. Or fail over.")},
		}}
		c.View.Members = []events.Member{{Name: "n3"}}
		if got := Assess(c).Problems[0].Remedy; !strings.HasPrefix(got, want) || !strings.HasSuffix(got, " Or fail over.") {
			t.Errorf("n1 under %q: %s", path, got)
		}
	}
}

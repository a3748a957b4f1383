package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
)

const million = 1_000_000

func aged(xids, freezeAt int64, holders ...events.VacuumHolder) *events.Ages {
	return &events.Ages{Version: 15_00_00, XIDs: events.Age{Age: xids, FreezeAt: freezeAt, Database: "shop"},
		Multixacts: events.Age{FreezeAt: 400 * million}, Holders: holders}
}

func held(kind events.HolderKind, name string, age int64) events.VacuumHolder {
	return events.VacuumHolder{Kind: kind, Name: name, Age: age * million}
}

func TestWraparoundIsAProblemOnlyBeyondWhatAutovacuumAllows(t *testing.T) {
	before14 := aged(wrapsAt-2*million, 200*million)
	before14.Version = 13_00_00
	for name, c := range map[string]struct {
		ages     *events.Ages
		want     Severity
		writable Answer
	}{
		"an older agent":           {nil, OK, Yes},
		"a long vacuum":            {aged(800*million, 200*million), OK, Yes},
		"a long dump":              {aged(450*million, 200*million, held(events.HeldBySnapshot, "7", 400)), OK, Yes},
		"a raised setting":         {aged(1600*million, 1500*million), OK, Yes},
		"the highest setting":      {aged(2030*million, 2000*million), OK, Yes},
		"vacuum is behind":         {aged(900*million, 200*million), Warning, Yes},
		"held below a raised one":  {aged(600*million, 1500*million, held(events.HeldBySlot, "cdc", 600)), Warning, Yes},
		"near":                     {aged(2000*million, 200*million), Critical, Yes},
		"near, with the highest":   {aged(2100*million, 2000*million), Critical, Yes},
		"the last transaction":     {aged(wrapsAt-3*million-1, 200*million), Critical, Yes},
		"at the limit":             {aged(wrapsAt-3*million, 200*million), Critical, No},
		"a later limit before v14": {before14, Critical, Yes},
	} {
		w := newTrio()
		w.a.Readiness.Ages = c.ages
		if a := Assess(*w.Cluster); a.Severity != c.want || a.Writable != c.writable || c.want != OK && a.Problems[0].Code != XIDWraparound {
			t.Errorf("%s: %+v", name, a)
		}
	}
}

func TestWraparoundNamesItsCause(t *testing.T) {
	effects := []events.VacuumHolder{held(events.HeldBySnapshot, "9", 901), held(events.HeldByFeedback, "c", 901)}
	for want, c := range map[string]struct{ primary, standby []events.VacuumHolder }{
		"vacuum doesn't keep up…900 million…\"shop\"…VACUUM":     {[]events.VacuumHolder{held(events.HeldBySlot, "cdc", 3)}, nil},
		"slot cdc on a…\"shop\"…pg_drop_replication_slot('cdc')": {append(effects, held(events.HeldBySlot, "cdc", 900)), nil},
		"slot b on a…Make b stream":                              {[]events.VacuumHolder{held(events.HeldBySlot, "b", 900)}, nil},
		"prepared transaction with the ID 5…ROLLBACK PREPARED":   {append(effects, held(events.HeldByPrepared, "5", 900)), nil},
		"process 7…on a…pg_terminate_backend(7)":                 {append(effects, held(events.HeldByTransaction, "7", 900)), nil},
		"process 9…on a":                               {effects[:1], nil},
		"hot_standby_feedback of the standby c":        {effects, nil},
		"process 9…on c, through hot_standby_feedback": {effects, effects[:1]},
		"standby c, through":                           {effects, effects[1:]}, // a circle must end
	} {
		w := newTrio()
		w.a.Readiness.Ages, w.c.Readiness.Ages = aged(900*million, 200*million, c.primary...), aged(900*million, 200*million, c.standby...)
		problems := Assess(*w.Cluster).Problems
		text := strings.Join(problems[0].Lines(), " ")
		if len(problems) != 1 || slices.ContainsFunc(strings.Split(want, "…"), func(part string) bool { return !strings.Contains(text, part) }) {
			t.Errorf("%s: %s", want, text)
		}
	}
}

func TestNobodyIsToldToVacuumADatabaseThatAllowsNoConnections(t *testing.T) {
	ages := aged(900*million, 200*million)
	ages.XIDs.Closed = true
	if found := WraparoundOf("a", *ages); len(found) != 1 || !strings.Contains(found[0].Remedy, "only autovacuum") {
		t.Error(found)
	}
}

func TestStandbysTellTheAgesOfAPrimaryThatReportsNone(t *testing.T) {
	young, old := aged(million, 200*million), aged(wrapsAt, 200*million, held(events.HeldBySnapshot, "9", 900))
	for name, c := range map[string]struct {
		change func(trio)
		want   bool
	}{
		"both are old":            {func(trio) {}, true},
		"one has seen the vacuum": {func(w trio) { w.c.Readiness.Ages = young }, false},
		"the primary knows best":  {func(w trio) { w.a.Readiness = &Readiness{Ages: young} }, false},
		"neither streams":         {func(w trio) { w.b.Streaming, w.c.Streaming = false, false }, false},
	} {
		w := newTrio()
		w.a.Partial, w.a.Readiness, w.b.Readiness.Ages, w.c.Readiness.Ages = true, nil, old, old
		c.change(w)
		a := assess(*w.Cluster)
		if a.has(XIDWraparound, "a") != c.want || c.want && (a.Writable != Unknown || strings.Contains(a.Problems[0].Cause, "process 9")) {
			t.Errorf("%s: %+v", name, a.Assessment)
		}
	}
}

func TestMultixactsWrapAroundToo(t *testing.T) {
	ages := aged(million, 200*million, events.VacuumHolder{Kind: events.HeldByPrepared, Name: "5", Age: million, Seconds: 90_000})
	if found := WraparoundOf("a", *ages); len(found) != 0 {
		t.Errorf("an old transaction alone: %v", found)
	}
	ages.Multixacts.Age = 1200 * million
	found := WraparoundOf("a", *ages)
	if len(found) != 1 || found[0].Code != MultixactWraparound || !strings.Contains(found[0].Cause, "prepared transaction with the ID 5") {
		t.Error(found)
	}
}

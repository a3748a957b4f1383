package health

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestAPoolerThatWouldStayBehindIsAProblem(t *testing.T) {
	then := time.Unix(1000, 0)
	linked, lost := &Pooler{Connected: true, At: then}, &Pooler{For: time.Minute, At: then}
	retired, back := &Pooler{Retired: true, At: then.Add(time.Hour)}, &Pooler{For: time.Minute, At: then.Add(2 * time.Hour)}
	failing := &Pooler{Connected: true, Trouble: "no console", For: time.Minute}
	restarting, starting := &Pooler{For: time.Second}, &Pooler{Connected: true, Trouble: "starting", For: time.Second}
	for name, c := range map[string]struct {
		seen   [3]*Pooler
		change func(trio)
		want   string // empty: no problem
	}{
		"it follows":                     {seen: [3]*Pooler{linked, linked, linked}},
		"it restarts":                    {seen: [3]*Pooler{restarting, starting, starting}},
		"it is lost":                     {seen: [3]*Pooler{lost, lost, lost}, want: "`regent remove --pooler 'app 6432'`"},
		"only a standby remembers it":    {seen: [3]*Pooler{nil, lost, nil}, want: "connected to no member"},
		"it lacks a standby":             {seen: [3]*Pooler{linked, nil, linked}, want: "not connected to b."},
		"that standby never leads":       {seen: [3]*Pooler{linked, lost, linked}, change: func(w trio) { w.b.Key.Tags.NoFailover = true }},
		"that standby is older":          {seen: [3]*Pooler{linked, nil, linked}, change: func(w trio) { w.b.Poolers = Poolers{} }},
		"one member missed its retiring": {seen: [3]*Pooler{lost, retired, retired}},
		"it came back, and was lost":     {seen: [3]*Pooler{retired, back, retired}, want: "[pooler-missing]"},
		"it can't reach PgBouncer":       {seen: [3]*Pooler{failing, failing, failing}, want: "[pooler-failing]"},
	} {
		w := newTrio()
		for i, p := range c.seen {
			w.Reports[i].Poolers.Listening = time.Hour
			if p != nil {
				p.Name = "app 6432"
				w.Reports[i].Poolers.Known = []Pooler{*p}
			}
		}
		if c.change != nil {
			c.change(w)
		}
		a := Assess(*w.Cluster)
		plan, err := PlanSwitchover(*w.Cluster, "", false)
		follows := len(a.Poolers) == 0 || a.Poolers[0].Follows
		if fine := c.want == ""; fine != (a.Severity == OK) || fine != follows || err != nil || a.Failover.Successor != "c" ||
			!strings.Contains(strings.Join(plan, "\n"), c.want) {
			t.Errorf("%s: %v\n%+v", name, err, a)
		}
	}
}

func TestHundredsOfMissingRoutersTakeAFewLines(t *testing.T) {
	w := newTrio()
	for i := range 700 {
		w.a.Poolers.Known = append(w.a.Poolers.Known, Pooler{Name: fmt.Sprint(RouterPrefix, i), For: time.Minute})
	}
	a := Assess(*w.Cluster)
	lines := a.Lines(func(Problem) bool { return true })
	if len(lines) > 12 || !strings.Contains(fmt.Sprint(lines), "700 routers") || len(a.Poolers) != 700 || a.Poolers[699].Follows {
		t.Errorf("%d poolers:\n%s", len(a.Poolers), strings.Join(lines, "\n"))
	}
}

package sensors

import (
	"fmt"
	"strings"
	"testing"
)

func TestOnlyALastingTroubleIsAStall(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(l *look, i int)
		stall   string
		growing bool
	}{
		"healthy":            {change: func(*look, int) {}},
		"copying":            {change: func(l *look, _ int) { *l = look{running: true} }},
		"killed in the copy": {change: func(l *look, _ int) { *l = look{} }, stall: "before the copy"},
		"cutting over":       {change: func(l *look, i int) { l.enabled, l.worker, l.running, l.slot.Lag = false, "", true, int64(i)*100 }},
		"disabled":           {change: func(l *look, _ int) { l.enabled, l.worker = false, "" }, stall: "disabled"},
		"cleaning up":        {change: func(l *look, _ int) { l.renamed, l.running, l.worker = true, true, "" }},
		"not cleaned up":     {change: func(l *look, _ int) { l.renamed = true }, stall: "clean-up"},
		"slot lost":          {change: func(l *look, _ int) { l.slot.Lost, l.worker = true, "" }, stall: "lost"},
		"no worker":          {change: func(l *look, _ int) { l.worker, l.running = "", true }, stall: "keeps failing"},
		"source down":        {change: func(l *look, _ int) { l.worker, l.slot = "", nil }, stall: "can't log in"},
		"source won't tell":  {change: func(l *look, _ int) { l.slot = nil }},
		"fails late":         {change: func(l *look, i int) { l.worker, l.slot.Confirmed = fmt.Sprint(i/3), "0/1" }, stall: "keeps failing"},
		"restarts, goes on":  {change: func(l *look, i int) { l.worker = fmt.Sprint(i / 3) }},
		"a long transaction": {change: func(l *look, _ int) { l.slot.Confirmed = "0/1" }},
		"catching up":        {change: func(l *look, i int) { l.slot.Lag = int64(9000 - 100*i + i%2*150) }},
		"falling behind":     {change: func(l *look, i int) { l.slot.Lag = int64(100 * i) }, growing: true},
	} {
		var w importWatch
		for i := range 12 {
			l := look{Subscribed: true, enabled: true, worker: "1", slot: &slot{Confirmed: fmt.Sprint("0/", i), Lag: 1, Limit: 1000}}
			c.change(&l, i)
			got := w.assess(l)
			if got.Stall != "" && (c.stall == "" || i < stallAfter-1) || got.Growing && !c.growing ||
				i == 11 && (!strings.Contains(got.Stall, c.stall) || got.Growing != c.growing) {
				t.Errorf("%s, look %d: %+v", name, i, got)
			}
		}
	}
}

package api

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

func wantMetric(w *world, name string, value int) {
	w.t.Helper()
	line := fmt.Sprintf("%s{scope=\"demo\",name=\"pg00\"} %d\n", name, value)
	if page := w.do(w.t.Context(), "GET", "/metrics", ""); !strings.Contains(string(page.body), line) {
		w.t.Errorf("the metrics lack %s", line)
	}
}

func TestTheFailoverPriorityIsZeroOnlyByTheTagItself(t *testing.T) {
	bubble(t, func(w *world) {
		for _, c := range []struct {
			tags events.Tags
			want int
		}{
			{events.Tags{FailoverPriority: 1}, 1},
			{events.Tags{FailoverPriority: 1, NoFailover: true, Raw: []byte(`{"nofailover":true}`)}, 0},
			{events.Tags{FailoverPriority: -2, NoFailover: true, Raw: []byte(`{"failover_priority":-2}`)}, -2},
			{events.Tags{FailoverPriority: -2, NoFailover: true, Raw: []byte(`{"failover_priority":-2,"nofailover":true}`)}, 0},
			{events.Tags{FailoverPriority: 7, Raw: []byte(`{"failover_priority":7,"nofailover":false}`)}, 7},
		} {
			w.agent.change(func(s *fsm.State) { s.Settings.Tags = c.tags })
			wantMetric(w, "patroni_failover_priority", c.want)
		}
	})
}

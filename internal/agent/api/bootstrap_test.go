package api

import (
	"testing"

	"github.com/pgregent/regent/fsm"
)

func TestNoClientIsSentToAClusterWhoseBootstrapHasFailed(t *testing.T) {
	for failure, want := range map[string]int{"": 200, "post_bootstrap: exit status 1": 503} {
		bubble(t, func(w *world) {
			w.agent.change(func(s *fsm.State) { s.Phase, s.Boots.Why = fsm.Stopping, failure })
			if out := w.do(w.t.Context(), "GET", "/leader", ""); out.code != want {
				w.t.Errorf("%q: %d", failure, out.code)
			}
		})
	}
}

package api

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/fsm"
)

func TestThePageKnowsWhatTheMemberWouldRefuse(t *testing.T) {
	for want, change := range map[string]func(*fsm.State){
		"||I am the leader":                      func(*fsm.State) {},
		"pg00 can't reach the store||I am":       func(s *fsm.State) { s.Store.DownSince = nowMono },
		"|restart already in progress|I am":      func(s *fsm.State) { s.Phase = fsm.Restarting },
		"|pg00 is being demoted|I am the leader": func(s *fsm.State) { s.Phase = fsm.Demoting },
	} {
		w := newWorld(t)
		w.put("leader pg00")
		w.agent.change(change)
		r := w.build().refuseButtons(t.Context())
		if got := r.Store + "|" + r.Restart + "|" + r.Reinitialize; !strings.HasPrefix(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

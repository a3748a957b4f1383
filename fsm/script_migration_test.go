package fsm

import (
	"fmt"
	"strings"

	"github.com/cockroachdb/datadriven"

	"github.com/pgregent/regent/events"
)

// A script describes a DCS migration by move=PHASE:EPOCH[:BY[:RUN]] on a line "cluster".

// unremarkable removes the guard on the last seen config key from an action's description. Every race and hand-over has
// it. The same goes for the term that begins with a write of the sync key.
func (e *env) unremarkable(action Action) Action {
	seen := e.s.Store.View.Config.Stored()
	switch a := action.(type) {
	case AcquireLeader:
		if a.Config == seen {
			a.Config = 0
		}
		return a
	case HandOver:
		if a.Config == seen {
			a.Config = 0
		}
		return a
	case WriteSync:
		if term := e.s.view().Term; a.Term == (WriteTerm{Term: term.Number + 1, Version: term.Version}) {
			a.Term = WriteTerm{}
		}
		return a
	default:
		return action
	}
}

// storeMove reads what the config key says of a move.
func storeMove(spec string, members []string) *events.StoreMove {
	if spec == "" {
		return nil
	}
	f := append(strings.Split(spec, ":"), "", "", "")
	m := &events.StoreMove{Phase: events.MovePhase(f[0]), Epoch: f[1], By: events.NodeName(f[2]), Run: f[3], To: "etcd3"}
	for _, n := range members {
		m.Members = append(m.Members, events.NodeName(n))
	}
	return m
}

// moving is a line about a move: "moving" shows this member's part in it.
func (e *env) moving(*datadriven.TestData) {
	m := e.s.Move
	fmt.Fprintf(&e.out, "epoch=%s reached=%v leads=%v switch=%d unsure=%v switched=%v belief=+%s waits: %s\n", m.Epoch, m.Reached,
		m.Leads, m.Switch, m.Unsure, m.Switched, e.s.leaseDeadline().Sub(e.now), orNone(e.waits()))
}

func (e *env) waits() string {
	if e.s.view().Move == nil {
		return ""
	}
	return e.s.migration().Waits()
}

package fsm

import (
	"context"
	"errors"
	"fmt"

	looplab "github.com/looplab/fsm"
)

// arbiter checks whether the table has an edge. looplab/fsm gets no callbacks and only the background context, because
// a cancelled context or a panicking callback blocks it permanently (ADR 0003).
type arbiter struct {
	m *looplab.FSM
}

func newArbiter() *arbiter {
	return &arbiter{m: looplab.NewFSM(string(Init), descriptors(), nil)}
}

func descriptors() looplab.Events {
	var out looplab.Events
	for _, e := range Table() {
		src := make([]string, len(e.From))
		for i, p := range e.From {
			src[i] = string(p)
		}
		out = append(out, looplab.EventDesc{Name: string(e.Trigger), Src: src, Dst: string(e.To)})
	}
	return out
}

var errNoEdge = errors.New("no such edge")

// fire returns the phase that t leads to from p.
func (a *arbiter) fire(p Phase, t Trigger) (Phase, error) {
	a.m.SetState(string(p))
	err := a.m.Event(context.Background(), string(t))
	var same looplab.NoTransitionError
	if err != nil && !(errors.As(err, &same) && same.Err == nil) {
		return p, fmt.Errorf("%w: %s in phase %s", errNoEdge, t, p)
	}
	return Phase(a.m.Current()), nil
}

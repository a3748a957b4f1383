package pgmgr

import (
	"context"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/choice"
)

type choicesKey struct{}

// RecordChoices returns a context whose operations add their choices to r. They must not run concurrently.
func RecordChoices(ctx context.Context, r *events.Result) context.Context {
	return context.WithValue(ctx, choicesKey{}, r)
}

func choicesOf(ctx context.Context) *events.Choices {
	r, recorded := ctx.Value(choicesKey{}).(*events.Result)
	if !recorded {
		return new(events.Choices)
	}
	if r.Choices == nil {
		r.Choices = new(events.Choices)
	}
	return r.Choices
}

// noteMethod records which replica method has succeeded.
func noteMethod(ctx context.Context, name string) {
	if r, recorded := ctx.Value(choicesKey{}).(*events.Result); recorded {
		r.Method = name
	}
}

// choosePin asks choice.TimelineToPin, and records the answer.
func choosePin(ctx context.Context, f events.PinFacts) events.Timeline {
	pin, c := choice.TimelineToPin(f), choicesOf(ctx)
	c.Pins = append(c.Pins, events.PinChoice{PinFacts: f, Pin: pin})
	return pin
}

// chooseHold asks choice.HoldsCatalog, and records the answer.
func chooseHold(ctx context.Context, f events.HoldFacts) bool {
	hold, c := choice.HoldsCatalog(f), choicesOf(ctx)
	c.Holds = append(c.Holds, events.HoldChoice{HoldFacts: f, Hold: hold})
	return hold
}

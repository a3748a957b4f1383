package instance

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

// NoteMethod records which replica method has succeeded.
func NoteMethod(ctx context.Context, name string) {
	if r, recorded := ctx.Value(choicesKey{}).(*events.Result); recorded {
		r.Method = name
	}
}

// ChoosePin asks choice.TimelineToPin, and records the answer.
func ChoosePin(ctx context.Context, f events.PinFacts) events.Timeline {
	pin, c := choice.TimelineToPin(f), choicesOf(ctx)
	c.Pins = append(c.Pins, events.PinChoice{PinFacts: f, Pin: pin})
	return pin
}

// ChooseHold asks choice.HoldsCatalog, and records the answer.
func ChooseHold(ctx context.Context, f events.HoldFacts) bool {
	hold, c := choice.HoldsCatalog(f), choicesOf(ctx)
	c.Holds = append(c.Holds, events.HoldChoice{HoldFacts: f, Hold: hold})
	return hold
}

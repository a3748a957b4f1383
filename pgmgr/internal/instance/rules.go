package instance

import (
	"context"

	"github.com/pgregent/regent/events"
)

// Rules make the choices that depend on facts which an operation finds only while it runs.
type Rules interface {
	// Pin returns the timeline to pin a starting standby to, or 0 for none.
	Pin(events.PinFacts) events.Timeline
	// Hold reports whether a temporary slot on the primary must retain the catalog rows for the copy of a logical slot.
	Hold(events.HoldFacts) bool
}

type rulesKey struct{}

// WithRules returns a context whose operations ask r. They travel in the context because they belong to one call, and
// because Follow and Detach may start the server too.
func WithRules(ctx context.Context, r Rules) context.Context {
	return context.WithValue(ctx, rulesKey{}, r)
}

// RulesOf returns the rules that an operation has to ask.
func RulesOf(ctx context.Context) Rules {
	if r, ok := ctx.Value(rulesKey{}).(Rules); ok {
		return r
	}
	return releasedRules{}
}

// releasedRules keep the released behaviour for programs that import pgmgr and give no rules. The agent uses
// fsm.TimelineToPin and slots.HoldsCatalog, which have the reasons.
type releasedRules struct{}

// Pin implements Rules.
func (releasedRules) Pin(f events.PinFacts) events.Timeline {
	pin := max(f.Cluster, f.Local, f.Upstream)
	if f.Refused != 0 && f.Follows {
		pin = f.Upstream
	}
	if pin < f.Refused || (f.Archived || f.TimedOut) && (f.Follows || f.Fork == nil || *f.Fork < f.Position) {
		return pin
	}
	return 0
}

// Hold implements Rules.
func (releasedRules) Hold(f events.HoldFacts) bool {
	return !f.Synced && (f.Needed == 0 || f.Kept == 0 || int32(f.Needed-f.Kept) < 0)
}

package agent

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/slots"
)

// journaledRules answer pgmgr by the rules below fsm/. They add the facts and the choice to the action's result.
type journaledRules struct{ result *events.Result }

// Pin implements pgmgr.Rules.
func (j journaledRules) Pin(f events.PinFacts) events.Timeline {
	pin, c := fsm.TimelineToPin(f), j.choices()
	c.Pins = append(c.Pins, events.PinChoice{PinFacts: f, Pin: pin})
	return pin
}

// Hold implements pgmgr.Rules.
func (j journaledRules) Hold(f events.HoldFacts) bool {
	hold, c := slots.HoldsCatalog(f), j.choices()
	c.Holds = append(c.Holds, events.HoldChoice{HoldFacts: f, Hold: hold})
	return hold
}

func (j journaledRules) choices() *events.Choices {
	if j.result.Choices == nil {
		j.result.Choices = new(events.Choices)
	}
	return j.result.Choices
}

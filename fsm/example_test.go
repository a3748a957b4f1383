package fsm_test

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// An agent starts. The caller carries out the actions, and brings their results back as the next events.
func Example() {
	started := events.AgentStarted{Node: "pg01", Scope: "shop", Settings: events.Settings{TTL: 30 * time.Second, LoopWait: 10 * time.Second}}
	state, decision := fsm.New().Step(fsm.State{}, events.Entry{Seq: 1, At: events.Instant(time.Hour), Event: started})
	fmt.Println("phase:", state.Phase)
	fmt.Println("why:", decision.Reason.Text)
	for _, ordered := range decision.Actions {
		fmt.Println("action:", ordered.Action.Kind())
	}
	// Output:
	// phase: init
	// why: waiting for the first observations
	// action: refresh-view
	// action: observe-postgres
	// action: set-timer
}

package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
)

// EndStream terminates the walsender that streams under a member's name, if it has still confirmed just that position.
type EndStream struct {
	Name    events.NodeName `json:"name"`
	Flushed events.LSN      `json:"flushed"`
}

func (EndStream) Kind() string   { return "end-stream" }
func (EndStream) traits() traits { return traits{laneFree, anyMember, noStore} }

// endStreamEvery is the pause between two attempts. A walsender whose socket is full needs a second signal.
const endStreamEvery = time.Second

// endAbandonedStream frees a standby's slot, so that it can connect as soon as its link is back.
func (e *effects) endAbandonedStream() {
	st, found := e.takeover().Abandoned()
	if found && !e.Settings.Pause && e.Now >= e.Takeover.EndAgain {
		e.once(EndStream{Name: st.Name, Flushed: st.Flushed})
		e.Takeover.endAgainAt(e.Now.Add(endStreamEvery))
	}
}

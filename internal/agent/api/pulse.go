package api

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
)

// maxListeners limits the clients of GET /pulse, whose connections stay open.
const maxListeners = 64

// pulse answers GET /pulse with this agent's heartbeats, one line of JSON each, until the client disconnects.
func (s *Server) pulse(context.Context, *request) *reply {
	select {
	case s.listening <- struct{}{}:
	default:
		return inText(http.StatusServiceUnavailable, "too many clients listen already")
	}
	return &reply{code: http.StatusOK, kind: "application/x-ndjson", stream: func(ctx context.Context, conn net.Conn) {
		defer func() { <-s.listening }()
		for ctx.Err() == nil && conn.SetWriteDeadline(time.Now().Add(writeWithin)) == nil {
			state := s.agent.Snapshot()
			var o object
			o.text("name", string(s.opt.Name))
			o.textOrNull("misses", string(state.Misses()))
			o.flag("refused", state.Refused())
			if leads := state.Holder.Revision; leads != 0 {
				o.unsigned("leads", uint64(leads))
			}
			if elects := state.Elects(); elects != 0 {
				o.unsigned("elects", uint64(elects))
			}
			if _, err := conn.Write(append(o.bytes(), '\n')); err != nil {
				return
			}
			s.awaitBeat(ctx, state)
		}
	}}
}

// awaitBeat returns when the next heartbeat is due. It returns earlier if what this member reports of the leader
// changes, because a takeover waits for that.
func (s *Server) awaitBeat(ctx context.Context, said *fsm.State) {
	s.waitForState(ctx, routines.UntilTick(events.PulseEvery), func(st *fsm.State) bool {
		return st.Misses() != said.Misses() || st.Refused() != said.Refused()
	})
}

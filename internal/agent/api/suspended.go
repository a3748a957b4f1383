package api

import (
	"net/http"
	"slices"

	"github.com/pgregent/regent/events"
)

// refuseIfSuspended refuses the requests that need the state machine while that is suspended for an upgrade or restore.
// These are all changes, and the streams: heartbeats would make other members count this one as a witness. It returns
// nil for other requests. Those are answered as usual, which for a health check means 503.
func (s *Server) refuseIfSuspended(route string) *reply {
	st := s.agent.Snapshot()
	if st.Phase != events.PhaseAside || changing[route] == nil && !slices.Contains([]string{"GET pulse", "GET events"}, route) {
		return nil
	}
	return inText(http.StatusServiceUnavailable, st.Last.Status)
}

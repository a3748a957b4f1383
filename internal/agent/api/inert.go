package api

import (
	"context"
	"net/http"
)

// sigterm answers POST /sigterm like Patroni on Linux, which confirms the request and keeps running.
func (s *Server) sigterm(context.Context, *request) *reply {
	s.log.Warn("POST /sigterm has no effect: stop the agent by its service manager")
	return inText(http.StatusAccepted, "shutdown scheduled")
}

// citus answers POST /citus and /mpp like a Patroni member that isn't the coordinator's leader: it ignores the event.
func (s *Server) citus(_ context.Context, r *request) *reply {
	if _, _, refusal := r.mapping(false); refusal != nil {
		return refusal
	}
	return inText(http.StatusOK, "OK")
}

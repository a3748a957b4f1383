package api

import (
	"context"
	"net/http"

	"github.com/pgregent/regent/events"
)

// deposed answers POST /deposed, with which the leader says that it has replaced a leadership of this member (safety rule S66).
func (s *Server) deposed(_ context.Context, r *request) *reply {
	var told struct {
		Name    events.NodeName `json:"name"`
		Lease   events.LeaseID  `json:"lease"`
		Version events.Revision `json:"version"`
	}
	if refusal := r.decode(&told); refusal != nil {
		return refusal
	}
	if told.Name == "" || told.Lease == "" || told.Version == 0 {
		return badRequest("The body needs a name, a lease and a version")
	}
	if s.opt.Tell != nil && s.agent.Snapshot().Holder.Revision != 0 {
		s.opt.Tell(events.LeaseLost{Cause: events.LossTaken, By: told.Name, Lease: told.Lease, Version: told.Version})
	}
	return inText(http.StatusAccepted, "Accepted")
}

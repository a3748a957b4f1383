package api

import (
	"context"
	"net/http"

	"github.com/pgregent/regent/internal/health"
)

// slots answers GET /slots.
func (s *Server) slots(ctx context.Context, _ *request) *reply {
	c := s.look(ctx)
	if !c.live {
		return inText(http.StatusServiceUnavailable, "PostgreSQL does not answer")
	}
	return s.encoded(health.SlotsOf(&c.state))
}

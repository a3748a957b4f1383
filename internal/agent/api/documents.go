package api

import (
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent/sensors"
)

// documentMaxAge is how old the times in a health check's body may be. The status code is computed for each request.
const documentMaxAge = 10 * time.Millisecond

// documents caches the last body, because encoding it is the most expensive part of a health check.
type documents struct{ last atomic.Pointer[document] }

type document struct {
	documentKey
	body []byte
}

// documentKey is equal for two conditions that have the same body.
type documentKey struct {
	snapshot     *fsm.State
	taken        *sensors.Query
	moment       events.Instant
	leads, stale bool
}

// document is a cached describe, for floods of health checks. The caller must not modify the result.
func (s *Server) document(c *condition) []byte {
	if c.recalled == nil {
		return s.describe(c)
	}
	now, last := documentKey{c.recalled, c.taken, c.now / events.Instant(documentMaxAge), c.leads(), c.stale}, s.documents.last.Load()
	if last == nil || last.documentKey != now {
		last = &document{now, s.describe(c)}
		s.documents.last.Store(last)
	}
	return last.body
}

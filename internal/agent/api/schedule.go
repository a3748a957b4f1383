package api

import (
	"net/http"
	"time"

	"github.com/pgregent/regent/internal/base/pyfmt"
)

// readSchedule refuses a time that can't be read, has no zone, or is past.
func (s *Server) readSchedule(text, action string) (time.Time, *reply) {
	at, zoned, ok := pyfmt.ParseTime(text, time.UTC)
	switch {
	case !ok:
		return at, inText(http.StatusUnprocessableEntity,
			"Unable to parse scheduled timestamp. It should be in an unambiguous format, e.g. ISO 8601")
	case !zoned:
		return at, inText(http.StatusBadRequest, "Timezone information is mandatory for the scheduled "+action)
	case at.Before(s.wall()):
		return at, inText(http.StatusUnprocessableEntity, "Cannot schedule "+action+" in the past")
	default:
		return at, nil
	}
}

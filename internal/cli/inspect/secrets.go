package inspect

import (
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/client/session"
)

// secretsOf returns a scrubber for the configuration file's secrets, which a journal of an earlier release may contain.
// With --dir no file is needed.
func secretsOf(a *session.App) *scrub.Scrubber {
	s := new(scrub.Scrubber)
	if c, err := a.Load(); err == nil {
		c.Teach(s)
	}
	return s
}

package render

import (
	"time"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/provision/spec"
)

// Planned tells the intended differences between members from the others.
type Planned struct {
	// Made is the time of the installed bundle.
	Made time.Time `yaml:"made"`
	// Shared are the settings of all members, and Own those of this one.
	Shared spec.Settings `yaml:"shared,omitempty"`
	Own    spec.Settings `yaml:"own,omitempty"`
	// Summary is what the agent reports, which reads this file with package planned. Former releases ignore it.
	Summary health.Plan `yaml:"summary,omitempty"`
}

package plan

import (
	"time"

	"github.com/pgregent/regent/internal/health"
)

// Planned tells the intended differences between members from the others.
type Planned struct {
	// Made is the time of the installed bundle.
	Made time.Time `yaml:"made"`
	// Shared are the settings of all members, and Own those of this one.
	Shared Settings `yaml:"shared,omitempty"`
	Own    Settings `yaml:"own,omitempty"`
	// Summary is what the agent reports, which reads this file with config.ReadPlan. Former releases ignore it.
	Summary health.Plan `yaml:"summary,omitempty"`
}

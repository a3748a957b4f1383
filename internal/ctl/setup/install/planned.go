package install

import (
	"github.com/pgregent/regent/internal/ctl/setup/render"
	"github.com/pgregent/regent/internal/ctl/setup/spec"
)

// notePlan leaves what `regent doctor` needs to compare the members.
func (j *join) notePlan() error {
	if !j.IsMember() {
		return nil
	}
	text := spec.Encode("# Written by `regent join`, for `regent doctor`. Do not edit.\n",
		render.Planned{Made: j.Made, Shared: j.Cluster.Settings, Own: j.Host().Settings})
	return j.host.write(render.File{Path: render.PlannedFile, Text: text, Access: render.PostgresGroup})
}

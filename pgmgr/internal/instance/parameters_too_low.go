package instance

import (
	"context"
	"strconv"

	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// Outgrown returns the settings of a paused standby that are lower than the WAL requires. PostgreSQL records the
// primary's values in the control file before it pauses replay for them. That distinguishes such a pause from one that
// an operator requested.
func (in *Instance) Outgrown(ctx context.Context, limits map[string]int) spec.Changes {
	if len(limits) == 0 {
		return nil
	}
	control, err := in.Control(ctx)
	if err != nil {
		in.Log.Debug("could not find out why replay is paused", "err", err)
		return nil
	}
	low := spec.Changes{}
	for _, need := range control.StandbyLimits() {
		if has := limits[need.Name]; has < need.Value {
			low[need.Name] = spec.Change{Old: strconv.Itoa(has), New: strconv.Itoa(need.Value)}
		}
	}
	return low
}

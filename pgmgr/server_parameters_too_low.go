package pgmgr

import (
	"context"
	"strconv"
)

// Outgrown returns the settings of a paused standby that are lower than the WAL requires. PostgreSQL records the
// primary's values in the control file before it pauses replay for them. That distinguishes such a pause from one that
// an operator requested.
func (m *Manager) Outgrown(ctx context.Context, limits map[string]int) ParameterChanges {
	if len(limits) == 0 {
		return nil
	}
	control, err := m.Control(ctx)
	if err != nil {
		m.Log.Debug("could not find out why replay is paused", "err", err)
		return nil
	}
	low := ParameterChanges{}
	for _, need := range control.StandbyLimits() {
		if has := limits[need.Name]; has < need.Value {
			low[need.Name] = parameterChange{Old: strconv.Itoa(has), New: strconv.Itoa(need.Value)}
		}
	}
	return low
}

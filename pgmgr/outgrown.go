package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/pgmgr/pgdata"
)

// limitsSQL reads the current values of the parameters that a standby needs as high as its primary.
func limitsSQL() string {
	return `(SELECT pg_catalog.json_object_agg(name, setting::pg_catalog.int4) FROM pg_catalog.pg_settings WHERE name IN (
    '` + strings.Join(pgdata.StandbyLimitNames(), "', '") + `'))`
}

// outgrown returns the settings of a paused standby that are lower than the WAL requires. PostgreSQL records the
// primary's values in the control file before it pauses replay for them. That distinguishes such a pause from one that
// an operator requested.
func (m *Manager) outgrown(ctx context.Context, limits map[string]int) changes {
	if len(limits) == 0 {
		return nil
	}
	control, err := m.Control(ctx)
	if err != nil {
		m.log.Debug("could not find out why replay is paused", "err", err)
		return nil
	}
	low := changes{}
	for _, need := range control.StandbyLimits() {
		if has := limits[need.Name]; has < need.Value {
			low[need.Name] = change{Old: strconv.Itoa(has), New: strconv.Itoa(need.Value)}
		}
	}
	return low
}

// words describes the parameters that are too low.
func (c changes) words() string {
	var out []string
	for _, name := range slices.Sorted(maps.Keys(c)) {
		out = append(out, fmt.Sprintf("%s is %s, and must be %s", name, c[name].Old, c[name].New))
	}
	return strings.Join(out, "; ")
}

// mayReplay returns ErrRefused if replay is paused until a restart, because a promotion would then shut the server
// down. It asks on the monitoring session, and returns nil if it gets no answer.
func (m *Manager) mayReplay(ctx context.Context) error {
	r, err := m.monitor.ask(ctx, m.config())
	if err != nil {
		return nil
	}
	if low := m.outgrown(ctx, r.Limits); len(low) > 0 {
		return asRefused("replay the rest of the WAL", errors.New("PostgreSQL has to be restarted first: "+low.words()))
	}
	return nil
}

package pgmgr

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// CrashedLSN is like ShutdownLSN, but also works for a primary that is down without a shutdown checkpoint. It returns
// where crash recovery would end. It returns ErrRefused if the data is a standby's.
func (m *Manager) CrashedLSN(ctx context.Context) (end, idle events.LSN, err error) {
	const op = "find the end of a crashed server's WAL"
	c, err := m.Control(ctx)
	if err != nil {
		return 0, 0, err
	}
	if c.State == pgdata.StateShutDown {
		return m.ShutdownLSN(ctx) // its recovery had ended when it was told to stop
	}
	if c.WasStandby() || c.WALSegmentSize <= 0 {
		return 0, 0, asRefused(op, fmt.Errorf("the control file says %q", c.State))
	}
	names, err := m.config().walFrom(c, c.CheckpointLSN)
	if err != nil {
		return 0, 0, orClassed(ErrBroken, op, err)
	}
	for _, name := range slices.Backward(names) {
		r := m.lastRecord(ctx, c, name)
		if r.end == 0 {
			continue // the segment is preallocated, or holds only the tail of an earlier record
		}
		tl, err := strconv.ParseUint(name[:8], 16, 32)
		if err != nil {
			return 0, 0, orClassed(ErrBroken, op, err)
		}
		c.CheckpointTL = events.Timeline(tl)
		if h, ok := pgdata.ReadRecordHeader(m.config().DataDir, c, r.start); ok && h.Idle() {
			return r.end, pgdata.IdleFrom(m.config().DataDir, c, r.start), nil
		}
		return r.end, r.end, nil
	}
	return 0, 0, asBroken(op, errNoRecord)
}

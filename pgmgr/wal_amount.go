package pgmgr

import (
	"context"
	"log/slog"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// Held describes how much WAL a data directory holds.
type Held struct {
	// Timeline is that of the newest WAL. Among copies of one cluster, the one on the highest timeline is the most
	// advanced, and End breaks a tie.
	Timeline events.Timeline
	// Sure is the position that pg_control guarantees.
	Sure events.LSN
	// End is where the last whole record in pg_wal ends, at least Sure. The next start replays up to there.
	End events.LSN
	// Runs is true if a server may run in the directory, so End may already be out of date.
	Runs bool
}

// ReadHeld reads how much WAL a data directory holds. It needs no server and changes nothing. Only BinDir and BinName
// of binaries are used. After an error, Timeline and Sure are still valid if they are not zero, but there may be more
// WAL.
func ReadHeld(ctx context.Context, binaries Config, dataDir string) (Held, error) {
	cfg := Config{BinDir: binaries.BinDir, BinName: binaries.BinName, DataDir: dataDir, RunDir: "/"}
	m := Offline(cfg, slog.New(slog.DiscardHandler))
	c, err := m.Control(ctx)
	if err != nil {
		return Held{}, err
	}
	h := Held{Timeline: c.Timeline(), Sure: c.CheckpointLSN, Runs: m.mayRun()}
	if c.WasStandby() {
		h.Sure = max(h.Sure, c.MinRecoveryLSN)
	}
	h.End = h.Sure
	names, err := WALFrom(cfg, c, h.Sure)
	if err != nil {
		return h, Broken("find the end of WAL", err)
	}
	for _, name := range names { // a standby may have received a newer timeline than it has replayed
		h.Timeline = max(h.Timeline, pgdata.ParseTimelineHex(name[:8]))
	}
	for _, name := range slices.Backward(names) {
		if pgdata.ParseTimelineHex(name[:8]) != h.Timeline {
			continue
		}
		// A segment that holds only the tail of a long record has no record start. Try the segment before it.
		if r, err := m.lastRecord(ctx, c, name); err != nil || r.End != 0 {
			h.End = max(h.End, r.End)
			return h, err
		}
	}
	return h, Unavailable("find the end of WAL", ErrNoRecord)
}

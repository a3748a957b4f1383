package pgmgr

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// dropHalfReceived removes the first segment of each timeline of which no record past the fork has arrived.
//
// A standby that switches timelines receives the new timeline's first segment from its beginning, which repeats the
// parent's WAL up to the fork. If the upstream dies in the middle of that, the file has zeros where the parent's
// segment has records. Recovery prefers the newer timeline's file. A promotion then ends in a PANIC (invalid magic
// number), and every start fails with "WAL location … belongs to timeline …". The file holds nothing that the parent's
// segment lacks.
//
// Call it on a standby that is about to be started or promoted, and whose walreceiver is off. Problems are only logged,
// because PostgreSQL may succeed anyway.
func (m *Manager) dropHalfReceived(ctx context.Context, c pgdata.Control) {
	cfg := m.Config()
	newer, err := pgdata.NewerHistories(cfg.DataDir, c.Timeline())
	if err != nil {
		m.Log.Warn("could not check for half-received timelines", "err", err)
		return
	}
	for _, tl := range slices.Sorted(maps.Keys(newer)) {
		ancestors := newer[tl]
		if len(ancestors) == 0 {
			continue
		}
		forkLSN := ancestors[len(ancestors)-1].LSN
		name := c.WALFile(tl, forkLSN)
		_, err := m.WALRecordAt(ctx, c, tl, forkLSN)
		if errors.Is(err, ErrNoRecord) {
			err = removeSegment(cfg.WALPath(name))
			if err == nil {
				m.Log.Warn("removed the half-received first segment of a timeline", "timeline", uint32(tl), "file", name)
			}
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			m.Log.Warn("could not check for half-received timelines", "timeline", uint32(tl), "err", err)
		}
	}
}

// timelineBegun reports whether the first record of a timeline, at forkLSN, has arrived. It checks the page's address and the
// record's length, which is the first field of every record. That is enough, because a page arrives either whole or as
// far as the upstream had written, which is past that record. false means that
// the record has not arrived, or that a full check is needed.
func timelineBegun(c Config, tl events.Timeline, forkLSN events.LSN, control pgdata.Control) bool {
	if control.WALBlockSize <= 0 || control.WALSegmentSize <= 0 {
		return false
	}
	within := uint64(forkLSN) % uint64(control.WALBlockSize)
	if within < pgdata.WALLongHeader { // the record follows the page header, whose length varies
		return false
	}
	f, err := os.Open(c.WALPath(control.WALFile(tl, forkLSN)))
	if err != nil {
		return false
	}
	defer f.Close()
	page := make([]byte, within+4)
	start := uint64(forkLSN) - within
	if _, err := f.ReadAt(page, int64(start%uint64(control.WALSegmentSize))); err != nil {
		return false
	}
	return binary.NativeEndian.Uint64(page[8:]) == start && binary.NativeEndian.Uint32(page[within:]) != 0
}

// removeSegment deletes a WAL segment durably.
func removeSegment(path string) error {
	if err := os.Remove(path); err != nil {
		return fmt.Errorf("remove WAL segment: %w", err)
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}

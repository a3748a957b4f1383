package pgmgr

import (
	"log/slog"
	"os"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/fakepg"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestOnlyASegmentWithoutARecordOfItsTimelineIsRemoved(t *testing.T) {
	const forked, segment = "1\t0/5000028\tx\n", "000000020000000000000005"
	empty := string(make([]byte, fakepg.BlockSize))
	for name, c := range map[string]struct {
		history, content string
		control          pgdata.Control
		stays            bool
	}{
		"no record has arrived": {forked, empty, pgdata.Control{CheckpointTL: 1, WALBlockSize: fakepg.BlockSize}, false},
		"the first one has": {forked, fakepg.Segment(2, 5*fakepg.SegmentSize) + empty, pgdata.Control{WALBlockSize: fakepg.BlockSize},
			true},
		"it can't be read":          {forked, empty, pgdata.Control{CheckpointTL: 1}, true},
		"it is the data's timeline": {forked, empty, pgdata.Control{CheckpointTL: 2, WALBlockSize: fakepg.BlockSize}, true},
		"its history is empty":      {"", empty, pgdata.Control{CheckpointTL: 1, WALBlockSize: fakepg.BlockSize}, true},
	} {
		cfg := Config{DataDir: t.TempDir()}
		fakepg.Write(t, cfg.WALPath("00000002.history"), c.history)
		fakepg.Write(t, cfg.WALPath(segment), c.content)
		c.control.WALSegmentSize = fakepg.SegmentSize
		Offline(cfg, slog.New(slog.DiscardHandler)).dropHalfReceived(t.Context(), c.control)
		if disk.Exists(cfg.WALPath(segment)) != c.stays {
			t.Errorf("%s: the segment stays: %t", name, !c.stays)
		}
	}
	path := t.TempDir() + "/" + segment
	fakepg.Write(t, path, "")
	if procs.Failing("unlink", func() error { return removeSegment(path) }) == nil || os.Remove(path) != nil {
		t.Error("a segment that stays is reported as removed")
	}
}

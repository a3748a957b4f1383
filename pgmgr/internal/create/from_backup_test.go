package create

import (
	"os"
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/archive"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestASegmentThatThePrivateServerHasFilledIsArchived(t *testing.T) {
	const history, first = "00000002.history", "000000020000000000000004"
	for checkpoint, want := range map[events.LSN][]string{
		0x4FFFF00: {history},
		0x4FFFFD0: {history, first}, // the shutdown checkpoint itself ends in the next segment
		0x5001000: {history, first},
	} {
		cfg := spec.Config{DataDir: t.TempDir()}
		if err := os.MkdirAll(cfg.WALPath("archive_status"), 0o700); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{
			history, "000000010000000000000004", "000000020000000000000003", "archive_status/000000020000000000000003.done",
			first, "000000020000000000000005",
		} {
			if err := os.WriteFile(cfg.WALPath(name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		control := pgdata.Control{CheckpointLSN: checkpoint, CheckpointTL: 2, WALSegmentSize: 16 << 20}
		if err := new(Manager).tidyRestored(cfg, control); err != nil {
			t.Fatal(err)
		}
		if got, err := archive.ReadyFiles(cfg); err != nil || !slices.Equal(got, want) {
			t.Errorf("with the checkpoint at %s, %v are ready (%v)", checkpoint, got, err)
		}
	}
}

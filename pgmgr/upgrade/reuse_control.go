package upgrade

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// describeControl runs pg_controldata on a control file that is in no data directory.
func (m *Upgrader) describeControl(ctx context.Context, content []byte) (pgdata.Control, error) {
	cfg := m.Config()
	cfg.DataDir = filepath.Join(cfg.RunDir, "pg_control.tmp")
	if err := os.MkdirAll(cfg.DataPath("global"), 0o700); err != nil {
		return pgdata.Control{}, err
	}
	defer func() { _ = os.RemoveAll(cfg.DataDir) }() // otherwise the next call removes it
	if err := os.WriteFile(cfg.DataPath(pgmgr.LiveControl), content, 0o600); err != nil {
		return pgdata.Control{}, err
	}
	return pgmgr.Offline(cfg, m.Log).ReadControl(ctx)
}

// OldState is what a standby's old data has to match.
type OldState struct {
	System   events.SystemID `json:"system"`
	Timeline events.Timeline `json:"timeline"`
	Format   string          `json:"format"`
	// Checkpoints are the shutdown checkpoints after which the primary neither committed nor changed a linked file, latest
	// first. There are several because pg_upgrade starts and stops the old server, and standbys do not receive that WAL.
	Checkpoints []events.LSN `json:"checkpoints"`
	// End is where the old WAL ends.
	End events.LSN `json:"end"`
}

// DescribeOld reads the old data's disabled control file and the end of its WAL.
func (m *Upgrader) DescribeOld(ctx context.Context, files []SeedEntry) (OldState, error) {
	cfg := m.Config()
	file, err := pgdata.ReadControlFile(cfg.DataPath(pgmgr.DisabledControl), cfg.DataVersion())
	if err != nil {
		return OldState{}, err
	}
	control, err := m.describeControl(ctx, file.Content)
	if err != nil {
		return OldState{}, err
	}
	last, ok := pgdata.ReadWholeHeader(cfg.DataDir, control, control.CheckpointLSN)
	if !ok || control.State != pgdata.StateShutDown {
		return OldState{}, errors.New("the old data has no shutdown checkpoint")
	}
	old := OldState{
		System: control.SystemID, Timeline: control.CheckpointTL, Format: file.Format(),
		Checkpoints: pgdata.LastShutdowns(cfg.DataDir, control), End: control.RecordEnd(control.CheckpointLSN, uint64(last.Total)),
	}
	if len(old.Checkpoints) < 2 {
		return old, nil
	}
	changed, err := m.lastChange(ctx, control, slices.Min(old.Checkpoints), old.End, files)
	if err != nil && ctx.Err() == nil {
		m.Log.Warn("cannot read the last WAL; a standby that lacks the last checkpoint will need a full copy", "err", err)
		changed, err = slices.Max(old.Checkpoints), nil
	}
	old.Checkpoints = slices.DeleteFunc(old.Checkpoints, func(at events.LSN) bool { return at < changed })
	return old, err
}

var (
	dumpedRecord = regexp.MustCompile(`^rmgr: .*? lsn: ([0-9A-F]{1,8}/[0-9A-F]{1,8}), .*?desc: (\S+)`)
	dumpedBlock  = regexp.MustCompile(`rel \d+/(\d+/\d+)`)
)

// lastChange finds the last record in the range that changes more than hint bits of a linked file. It returns 0 if
// there is none.
func (m *Upgrader) lastChange(
	ctx context.Context, control pgdata.Control, from, to events.LSN, files []SeedEntry,
) (last events.LSN, err error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second) // the cluster is down meanwhile
	defer cancel()
	var dump, complaint bytes.Buffer
	args := []string{
		"--path=" + m.Config().DataPath("pg_wal"), "--start=" + from.String(), "--end=" + to.String(),
		control.WALFile(control.CheckpointTL, from), control.WALFile(control.CheckpointTL, to-1),
	}
	if _, err := m.RunTool(ctx, pgmgr.Tool{Name: "pg_waldump", Args: args, Stdout: &dump, Stderr: &complaint}); err != nil {
		return 0, fmt.Errorf("%w%s", err, pgproc.Complaint(complaint.String()))
	}
	changed := map[string]events.LSN{} // by database and file number
	for line := range bytes.Lines(dump.Bytes()) {
		record := dumpedRecord.FindSubmatch(line)
		if record == nil || string(record[2]) == "FPI_FOR_HINT" {
			continue
		}
		at, err := events.ParseLSN(string(record[1]))
		if err != nil {
			return 0, err
		}
		for _, block := range dumpedBlock.FindAllSubmatch(line, -1) {
			changed[string(block[1])] = max(at, changed[string(block[1])]) // the line may be a user's text, which must hide no change
		}
	}
	for _, e := range files {
		if r, ok := parseRelationFile(e.Old); ok {
			last = max(last, changed[filepath.Base(filepath.Dir(r.relation))+"/"+filepath.Base(r.relation)])
		}
	}
	return last, nil
}

// check says why a standby's old data may differ from what the primary has upgraded.
func (old OldState) check(kept pgmgr.Config) error {
	if err := pgmgr.NoServerIn(kept.DataDir); err != nil {
		return err
	}
	f, err := pgdata.ReadControlFile(kept.DataPath(pgmgr.LiveControl), kept.DataVersion())
	if err != nil {
		return fmt.Errorf("the old data is missing or was used already: %w", err)
	}
	checkpoint, checkpointTL := f.Checkpoint()
	replayed, replayedTL := f.MinRecovery()
	switch {
	case f.System() != old.System:
		return fmt.Errorf("the old data's system identifier is %s, and the primary's was %s", f.System(), old.System)
	case disk.Exists(kept.DataPath(pgmgr.MarkerName)), disk.Exists(kept.DataPath(pgmgr.BackupLabel)):
		return errors.New("the old data is an unfinished copy")
	case !f.ShutDownInRecovery():
		return errors.New("the old data was not shut down cleanly as a standby")
	case f.Format() != old.Format:
		return errors.New("the old data differs from the primary's in whether it has data checksums")
	case !slices.Contains(old.Checkpoints, checkpoint):
		return fmt.Errorf("the old data has not replayed the primary's shutdown checkpoint: its last is at %s, the primary's at %v",
			checkpoint, old.Checkpoints)
	case checkpointTL != old.Timeline, replayedTL != old.Timeline, replayed > old.End:
		return fmt.Errorf("the old data has replayed WAL that the primary didn't write, up to %s on timeline %d", replayed, replayedTL)
	}
	return nil
}

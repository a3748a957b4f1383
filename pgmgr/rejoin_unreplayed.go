package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A delayed replica receives WAL at once, so after a failover it may have more of the old timeline than the new
// primary. pg_rewind would make it replay all of that first, including the mistake that the delay is meant to protect
// against. Its data has not diverged yet, so removing that WAL is enough.

// delaysReplay reports whether recovery_min_apply_delay is configured.
func delaysReplay(c Config) bool {
	delay := c.OfRole(RoleReplica).Recovery(c.DataVersion()*10000, RoleReplica, nil)["recovery_min_apply_delay"]
	return strings.ContainsAny(delay, "123456789")
}

// onlyUnreplayed reports whether a delayed replica has nothing beyond the fork except unreplayed WAL of its current
// timeline. No page on its disk is newer than the minimum recovery point.
func onlyUnreplayed(c Config, local localPosition, up upstreamPosition) bool {
	fork, ancestor := up.Lineage.ForkOf(local.timeline)
	if !delaysReplay(c) || !ancestor || lineageConflict(c, local, up) != "" {
		return false
	}
	control := local.control
	standby := !local.writable && control.WasStandby() && control.Timeline() == local.timeline
	pagesBeforeFork := control.CheckpointLSN < fork && control.MinRecoveryLSN <= fork
	return standby && pagesBeforeFork && control.WALSegmentSize > 0
}

// dropUnreplayed ends a stopped standby's WAL of that timeline at the fork. It goes backwards, so an interruption leaves no hole.
func (m *Manager) dropUnreplayed(ctx context.Context, timeline events.Timeline, fork events.LSN) error {
	control, err := m.Control(ctx)
	if err != nil {
		return err
	}
	cfg := m.Config()
	names, err := WALFrom(cfg, control, fork)
	if err != nil {
		return err
	}
	size := int64(control.WALSegmentSize)
	for _, name := range slices.Backward(names) {
		if pgdata.ParseTimelineHex(name[:8]) != timeline {
			continue
		}
		for _, state := range []string{".ready", ".done"} {
			if err := disk.Remove(cfg.WALPath("archive_status/" + name + state)); err != nil {
				return err
			}
		}
		path := cfg.WALPath(name)
		if kept := int64(fork) % size; name == control.WALFile(timeline, fork) && kept > 0 {
			err = zeroFrom(path, kept, size)
		} else {
			err = removeSegment(path)
		}
		if err != nil {
			return fmt.Errorf("remove the WAL after %s: %w", fork, err)
		}
	}
	return nil
}

func zeroFrom(path string, from, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, size-from), from)
	return errors.Join(err, f.Sync(), f.Close())
}

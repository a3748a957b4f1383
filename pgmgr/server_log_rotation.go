package pgmgr

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

const (
	// serverLogMax is the size at which the file with the server's output is rotated. One older file is kept. The files of
	// PostgreSQL's logging_collector are left to the operator.
	serverLogMax = 64 << 20
	// serverLogPoll is how often the size is checked.
	serverLogPoll = 5 * time.Second
	// FormerLog is the suffix of the rotated log.
	FormerLog = ".1"
)

// KeepLogShort rotates the server's output until ctx ends, so that it cannot fill the disk.
func (m *Manager) KeepLogShort(ctx context.Context) {
	for routines.Pause(ctx, serverLogPoll) {
		if err := RotateLog(m.Config().LogFile(), serverLogMax); err != nil {
			m.Log.Warn("the older part of PostgreSQL's log is lost", "err", err)
		}
	}
}

// RotateLog copies a file that has grown too large over the previous copy, and truncates it. It cannot rename the file,
// because the server has it open. It truncates even if the copy fails on a full disk, because freeing the space matters
// more.
func RotateLog(path string, most int64) error {
	if disk.Size(path) <= most {
		return nil
	}
	err := os.Remove(path + FormerLog)
	if err == nil || errors.Is(err, os.ErrNotExist) {
		if err = disk.CopyFile(path, path+FormerLog); err != nil {
			err = errors.Join(err, os.Remove(path+FormerLog))
		}
	}
	return errors.Join(err, os.Truncate(path, 0))
}

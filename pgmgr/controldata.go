package pgmgr

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/pgregent/regent/pgmgr/pgdata"
)

// controlCache keeps the last reading together with the file's identity.
type controlCache struct {
	mu    sync.Mutex
	id    fileID
	data  pgdata.Control
	valid bool
}

// fileID changes when a file is written or replaced.
type fileID struct {
	inode uint64
	size  int64
	mtime time.Time
}

// settled is how old a file's modification time must be for its fileID to be trusted. File systems use the kernel's
// tick for timestamps, so two writes within one tick look like one.
const settled = 50 * time.Millisecond

// Control reads the control file with pg_controldata. The file is not parsed here, because its layout changes between
// versions. To avoid a fork per observation, the result is cached while the file is unchanged.
func (m *Manager) Control(ctx context.Context) (pgdata.Control, error) {
	const op = "read control data"
	path := filepath.Join(m.config().DataDir, "global", "pg_control")
	m.control.mu.Lock()
	defer m.control.mu.Unlock()
	id, err := identify(path)
	if err != nil {
		return pgdata.Control{}, asBroken(op, err)
	}
	if m.control.valid && id == m.control.id {
		return m.control.data, nil
	}
	c, err := m.readControl(ctx)
	if err != nil {
		return pgdata.Control{}, err
	}
	m.control.id, m.control.data = id, c
	m.control.valid = time.Since(id.mtime) > settled
	return c, nil
}

// knownControl returns the last reading, however old, or the zero value if there was none. Its constant fields are
// correct, and its timeline is not newer than the file's.
func (m *Manager) knownControl() pgdata.Control {
	m.control.mu.Lock()
	defer m.control.mu.Unlock()
	return m.control.data
}

// readControl runs pg_controldata. It retries on a wrong checksum, which occurs if the server writes the file at the
// same moment.
func (m *Manager) readControl(ctx context.Context) (pgdata.Control, error) {
	const op, tries = "read control data", 5
	for try := 1; ; try++ {
		out, err := m.run(ctx, tool{name: "pg_controldata", args: []string{"-D", m.config().DataDir}})
		if err != nil {
			if ctx.Err() != nil {
				return pgdata.Control{}, asUnavailable(op, err)
			}
			return pgdata.Control{}, orClassed(ErrBroken, op, err)
		}
		c, err := pgdata.ParseControl(out)
		if err == nil {
			return c, nil
		}
		if try == tries || !errors.Is(err, pgdata.ErrTornControl) {
			return pgdata.Control{}, asBroken(op, err)
		}
	}
}

// identify reads a file's identity.
func identify(path string) (fileID, error) {
	st, err := os.Stat(path)
	if err != nil {
		return fileID{}, err
	}
	id := fileID{size: st.Size(), mtime: st.ModTime()}
	if sys, ok := st.Sys().(*syscall.Stat_t); ok {
		id.inode = sys.Ino
	}
	return id, nil
}

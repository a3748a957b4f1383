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
	id    FileID
	data  pgdata.Control
	valid bool
}

// FileID changes when a file is written or replaced.
type FileID struct {
	inode uint64
	size  int64
	Mtime time.Time
}

// FileSettled is how old a file's modification time must be for its FileID to be trusted. File systems use the kernel's
// tick for timestamps, so two writes within one tick look like one.
const FileSettled = 50 * time.Millisecond

// Control reads the control file with pg_controldata. The file is not parsed here, because its layout changes between
// versions. To avoid a fork per observation, the result is cached while the file is unchanged.
func (m *Manager) Control(ctx context.Context) (pgdata.Control, error) {
	const op = "read control data"
	path := filepath.Join(m.Config().DataDir, "global", "pg_control")
	m.control.mu.Lock()
	defer m.control.mu.Unlock()
	id, err := FileIDOf(path)
	if err != nil {
		return pgdata.Control{}, Broken(op, err)
	}
	if m.control.valid && id == m.control.id {
		return m.control.data, nil
	}
	c, err := m.ReadControl(ctx)
	if err != nil {
		return pgdata.Control{}, err
	}
	m.control.id, m.control.data = id, c
	m.control.valid = time.Since(id.Mtime) > FileSettled
	return c, nil
}

// KnownControl returns the last reading, however old, or the zero value if there was none. Its constant fields are
// correct, and its timeline is not newer than the file's.
func (m *Manager) KnownControl() pgdata.Control {
	m.control.mu.Lock()
	defer m.control.mu.Unlock()
	return m.control.data
}

// ReadControl runs pg_controldata. It retries on a wrong checksum, which occurs if the server writes the file at the
// same moment.
func (m *Manager) ReadControl(ctx context.Context) (pgdata.Control, error) {
	const op, tries = "read control data", 5
	for try := 1; ; try++ {
		out, err := m.RunTool(ctx, Tool{Name: "pg_controldata", Args: []string{"-D", m.Config().DataDir}})
		if err != nil {
			if ctx.Err() != nil {
				return pgdata.Control{}, Unavailable(op, err)
			}
			return pgdata.Control{}, orClassed(ErrBroken, op, err)
		}
		c, err := pgdata.ParseControl(out)
		if err == nil {
			return c, nil
		}
		if try == tries || !errors.Is(err, pgdata.ErrTornControl) {
			return pgdata.Control{}, Broken(op, err)
		}
	}
}

// FileIDOf reads a file's present FileID.
func FileIDOf(path string) (FileID, error) {
	st, err := os.Stat(path)
	if err != nil {
		return FileID{}, err
	}
	id := FileID{size: st.Size(), Mtime: st.ModTime()}
	if sys, ok := st.Sys().(*syscall.Stat_t); ok {
		id.inode = sys.Ino
	}
	return id, nil
}

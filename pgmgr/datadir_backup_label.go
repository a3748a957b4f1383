package pgmgr

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// Before PostgreSQL 15, pg_start_backup() writes backup_label into the live data directory, and a crash leaves it there.
// That label must go. The label of a restored backup looks the same, and removing it corrupts the data. So the agent notes
// in the run directory what it sees while the server runs, and sets aside only a label that fits the note.

const labelNoteName = "backup_label.seen"

// labelWatch guards the note.
type labelWatch struct {
	mu sync.Mutex
	// Noted is what this process has written or confirmed, or "" if it has seen no server.
	Noted string
	// pid is the server that was last seen running, until its exit has been noted, and seen is when that was.
	pid  int
	seen time.Time
}

// fileClockLag is how far the time of a file may be behind the clock.
const fileClockLag = 10 * time.Millisecond

// labelNote describes a data directory and its label by their times of modification, which a plain copy changes.
func labelNote(c Config, label time.Time) string {
	return fmt.Sprintln(disk.Modified(c.DataPath("PG_VERSION")).UTC(), label.UTC())
}

// exclusiveLabel returns when the label of a primary's exclusive backup was written. It is zero if there is none, or if
// the file is a copy that has kept its original's time.
func (m *Manager) exclusiveLabel() time.Time {
	path := m.Config().DataPath(BackupLabel)
	text, err := os.ReadFile(path)
	if err != nil || !bytes.Contains(text, []byte("\nBACKUP METHOD: pg_start_backup\n")) || m.IsStandbyDir() {
		return time.Time{}
	}
	var st unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &st) != nil {
		return time.Time{}
	}
	born := st.Btime
	if st.Mask&unix.STATX_BTIME == 0 {
		born = st.Ctime
	}
	written := time.Unix(st.Mtime.Sec, int64(st.Mtime.Nsec))
	if time.Unix(born.Sec, int64(born.Nsec)).After(written) {
		return time.Time{}
	}
	return written
}

// noteLabel is called while a server runs. It reports whether that server is a primary in an exclusive backup.
func (m *Manager) noteLabel(pid int) bool {
	cfg, w := m.Config(), &m.Label
	w.mu.Lock()
	defer w.mu.Unlock()
	if PostmasterStarting(cfg.DataDir, pid) || !servedBy(cfg, pid) { // a start renames the label that it finds
		return false
	}
	w.pid, w.seen = pid, time.Now()
	label := m.exclusiveLabel()
	w.note(cfg, label)
	return !label.IsZero()
}

// noteExit is called while no server runs. It notes a backup that began or ended between the last observation and the
// exit. A label from any other time may be a restored one.
func (m *Manager) noteExit(x *keeper.Exit) {
	w := &m.Label
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pid == 0 {
		return
	}
	label := m.exclusiveLabel()
	if label.IsZero() || x != nil && x.PID == w.pid && label.After(w.seen.Add(-fileClockLag)) && time.Since(label) > mono.Now().Sub(x.At) {
		w.note(m.Config(), label)
	}
	w.pid = 0
}

func (w *labelWatch) note(cfg Config, label time.Time) {
	if note := labelNote(cfg, label); note != w.Noted && disk.WritePrivate(filepath.Join(cfg.RunDir, labelNoteName), []byte(note)) == nil {
		w.Noted = note
	}
}

// setOwnLabelAside renames a label that this member's own server has left, as a clean shutdown would have. It reports
// whether it did.
func (m *Manager) setOwnLabelAside() bool {
	cfg, w := m.Config(), &m.Label
	w.mu.Lock()
	defer w.mu.Unlock()
	label := m.exclusiveLabel()
	if _, marked := m.Marked(); label.IsZero() || marked || m.mayRun() {
		return false
	}
	note, _ := os.ReadFile(filepath.Join(cfg.RunDir, labelNoteName)) // without a note nothing fits
	// A snapshot can bring the note back too. That of a single volume is as consistent as a crash, but those of several are not.
	if string(note) != labelNote(cfg, label) || w.Noted != string(note) && len(m.Volumes()) > 1 {
		return false
	}
	for _, name := range []string{"tablespace_map", BackupLabel} {
		if err := os.Rename(cfg.DataPath(name), cfg.DataPath(name+".old")); err != nil && !errors.Is(err, os.ErrNotExist) {
			m.Log.Warn("cannot rename the file of an interrupted exclusive backup", "err", err)
			return false
		}
	}
	_ = atomicfile.SyncDir(cfg.DataDir) // the crash recovery syncs it too
	m.Log.Warn("PostgreSQL ended during an exclusive backup, which is now useless; renamed backup_label to backup_label.old")
	return true
}

package pgmgr

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// endNotesOfCopy is called when a server has started. What an interrupted copy or rewind has kept for its next attempt is then
// about other data: a much later one would put old certificates and pg_hba rules back, and empty a WAL directory that is
// no longer this member's. The saved files may include the only copy of a key, so they are only renamed.
func (m *Manager) endNotesOfCopy() {
	c := m.Config()
	if _, marked := m.Marked(); marked {
		return
	}
	var err error
	if disk.Exists(WALLinkPath(c)) {
		err = disk.Remove(WALLinkPath(c))
	}
	left := filepath.Join(c.RunDir, "own-files.left")
	if disk.Exists(ownFilesDir(c)) {
		err = errors.Join(err, os.RemoveAll(left), os.Rename(ownFilesDir(c), left))
		m.Log.Warn("files that were saved before an interrupted copy or rewind are not put back; take what you need", "from", left)
	}
	if err != nil {
		m.Log.Warn("cannot clear what an interrupted copy or rewind has left in the run directory", "err", err)
	}
}

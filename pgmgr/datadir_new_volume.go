package pgmgr

import (
	"fmt"
	"os"
	"strings"

	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// isNewVolume reports whether a directory has entries, but only such as come with a new volume: lost+found, and files
// like .keep. A hidden directory may hold anything.
func isNewVolume(dir string) bool {
	if LooksLikeCluster(dir) {
		return false
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if hiddenFile := strings.HasPrefix(e.Name(), ".") && !e.IsDir(); !hiddenFile && e.Name() != lostAndFound {
			return false
		}
	}
	return err == nil && len(entries) > 0
}

// clearNewVolume empties such a data directory, because initdb and pg_basebackup would refuse it. It deletes no file.
func (m *Manager) clearNewVolume(op string) error {
	cfg := m.Config()
	if !isNewVolume(cfg.DataDir) {
		return nil
	}
	if err := disk.Remove(cfg.DataPath(lostAndFound)); err != nil { // fsck re-creates it when it needs one
		return Refused(op, fmt.Errorf("%w: move it away, or make postgresql.data_dir a subdirectory of the volume", err))
	}
	if !isNewVolume(cfg.DataDir) {
		return nil
	}
	return m.MoveAside(op)
}

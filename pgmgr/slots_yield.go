package pgmgr

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// yieldSlots hands the failover slots of a stopped former primary over to PostgreSQL's slot synchronization. Left as
// they are, they would stop the synchronization of all slots, even if they are invalid. Dropping them would lose them,
// because PostgreSQL cannot re-create a slot whose consumer is behind.
func (m *Manager) yieldSlots() {
	dir := m.config().dataPath(slotsDir)
	slots, _ := os.ReadDir(dir) // PostgreSQL reports an unreadable directory itself
	for _, slot := range slots {
		path := filepath.Join(dir, slot.Name(), "state")
		content, err := os.ReadFile(path)
		if f := pgdata.SlotFile(content); err == nil && f.UnsyncedFailover() {
			if err = f.SetSynced(true); err == nil {
				_, err = atomicfile.Update(path, f, 0o600)
			}
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			m.log.Warn("a slot can't be handed to PostgreSQL's slot synchronization", "slot", slot.Name(), "err", err)
		}
	}
}

// Package slots creates, advances and drops replication slots, and copies logical ones from the primary.
package slots

import (
	"github.com/pgregent/regent/pgmgr/internal/instance"
)

// Manager carries out this package's operations on one instance.
type Manager struct {
	*instance.Instance

	hold catalogHold
}

// Close releases the catalog rows that are held on the primary.
func (m *Manager) Close() { m.hold.replace(nil) }

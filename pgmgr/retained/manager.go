// Package retained moves the data that a major upgrade or a restore replaces out of the way, and back for a rollback.
package retained

import (
	"github.com/pgregent/regent/pgmgr/internal/instance"
)

// Manager carries out this package's operations on one instance.
type Manager struct {
	*instance.Instance

	Files fileOps
}

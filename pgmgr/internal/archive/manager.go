// Package archive makes sure that the WAL archive has no gap when the primary changes (S40 to S43).
package archive

import (
	"github.com/pgregent/regent/pgmgr/internal/instance"
)

// Manager carries out this package's operations on one instance.
type Manager struct {
	*instance.Instance

	archive archiving
}

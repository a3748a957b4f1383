// Package readiness checks in advance that this member could start again, lead, and follow the others.
package readiness

import (
	"sync/atomic"

	"github.com/pgregent/regent/pgmgr/internal/conffile"
	"github.com/pgregent/regent/pgmgr/internal/instance"
)

// Manager carries out this package's operations on one instance.
type Manager struct {
	*instance.Instance
	Conf *conffile.Manager

	// used is what the last check knew of each database. It is replaced, and never modified.
	used atomic.Pointer[map[database]usage]
}

// Package readiness checks in advance that this member could start again, lead, and follow the others.
package readiness

import (
	"github.com/pgregent/regent/pgmgr/internal/conffile"
	"github.com/pgregent/regent/pgmgr/internal/instance"
)

// Manager carries out this package's operations on one instance.
type Manager struct {
	*instance.Instance
	Conf *conffile.Manager
}

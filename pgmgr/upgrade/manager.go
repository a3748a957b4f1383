// Package upgrade runs pg_upgrade and its checks, and lets a standby reuse its files for the new version.
package upgrade

import (
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/retained"
)

// Manager carries out this package's operations on one instance.
type Manager struct {
	*instance.Instance
	Retained *retained.Manager
}

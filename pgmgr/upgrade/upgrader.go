// Package upgrade runs pg_upgrade and its checks, and lets a standby reuse its files for the new version.
package upgrade

import (
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/retained"
)

// Upgrader takes a Manager's data to the next major version.
type Upgrader struct {
	*pgmgr.Manager
	Retained *retained.Store
}

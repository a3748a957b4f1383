// Package retained moves the data that a major upgrade or a restore replaces out of the way, and back for a rollback.
package retained

import "github.com/pgregent/regent/pgmgr"

// Store holds the retained generations of a Manager's data.
type Store struct {
	*pgmgr.Manager

	Files fileOps
}

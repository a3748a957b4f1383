// Package restore restores a backup up to a point in time, either in place of the cluster's data or beside it.
package restore

import (
	"sync/atomic"

	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/retained"
	"github.com/pgregent/regent/pgmgr/upgrade"
)

// Restorer restores backups in place of a Manager's data, and checks the archive that they need.
type Restorer struct {
	*pgmgr.Manager
	Retained *retained.Store
	Upgrader *upgrade.Upgrader

	// foreign is the last result of ForeignTimeline, and outlasted the last one after which the primary has switched its WAL.
	foreign, outlasted atomic.Uint32
}

// New returns a Restorer for the data directory of pg.
func New(pg *pgmgr.Manager) *Restorer {
	store := &retained.Store{Manager: pg}
	return &Restorer{Manager: pg, Retained: store, Upgrader: &upgrade.Upgrader{Manager: pg, Retained: store}}
}

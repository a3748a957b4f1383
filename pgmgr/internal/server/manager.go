// Package server starts, stops, promotes and reloads PostgreSQL, and points a standby to its upstream.
package server

import (
	"sync/atomic"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/internal/archive"
	"github.com/pgregent/regent/pgmgr/internal/conffile"
	"github.com/pgregent/regent/pgmgr/internal/guard"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/monitor"
	"github.com/pgregent/regent/pgmgr/internal/slots"
)

// Manager carries out this package's operations on one instance.
type Manager struct {
	*instance.Instance
	Archive *archive.Manager
	Conf    *conffile.Manager
	Monitor *monitor.Monitor
	Slots   *slots.Manager

	Guard guard.Guard

	followTimeout, loadTimeout, proofTimeout routines.Timeout
	// formerLimits is set if the next start of a primary is to use the control file's values where those are higher.
	formerLimits atomic.Bool
}

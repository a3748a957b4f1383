// Package rejoin finds out whether the data has diverged from an upstream's history, and rewinds it (S23).
package rejoin

import (
	"sync/atomic"

	"github.com/pgregent/regent/pgmgr/internal/archive"
	"github.com/pgregent/regent/pgmgr/internal/conffile"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/server"
)

// Manager carries out this package's operations on one instance.
type Manager struct {
	*instance.Instance
	Archive *archive.Manager
	Conf    *conffile.Manager
	Server  *server.Manager

	// diverged is the last known WAL that a rewind or reinitialization discarded, or nil.
	diverged atomic.Pointer[reported]
	// lacking belongs to Rewind, of which only one runs at a time.
	lacking lackedSegment
}

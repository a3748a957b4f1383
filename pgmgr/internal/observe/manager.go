// Package observe reports the state of the server and its data, and probes whether it still serves clients.
package observe

import (
	"sync/atomic"

	"github.com/pgregent/regent/pgmgr/internal/archive"
	"github.com/pgregent/regent/pgmgr/internal/conffile"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/monitor"
	"github.com/pgregent/regent/pgmgr/internal/rejoin"
)

// Manager carries out this package's operations on one instance.
type Manager struct {
	*instance.Instance
	Archive *archive.Manager
	Conf    *conffile.Manager
	Monitor *monitor.Monitor
	Rejoin  *rejoin.Manager

	Standstills standstills
	recovery    recoveryWatch
	replayEnd   replayEnd
	// usedUp is whether max_connections was used up at the last observation, and noTLS whether ssl was off.
	usedUp, noTLS atomic.Bool
	// loginFailed is set once a failing login has been logged.
	loginFailed atomic.Bool
}

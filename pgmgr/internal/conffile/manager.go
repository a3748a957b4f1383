// Package conffile writes postgresql.conf, pg_hba.conf and pg_ident.conf, and keeps the user's originals.
package conffile

import (
	"sync"
	"sync/atomic"

	"github.com/pgregent/regent/pgmgr/internal/archive"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/monitor"
)

// Manager carries out this package's operations on one instance.
type Manager struct {
	*instance.Instance
	Archive *archive.Manager
	Monitor *monitor.Monitor

	// rejections are those of the configuration that was written last.
	rejections atomic.Pointer[[]Rejection]
	// includes and autoConf are the last checks of the user's own files.
	includes, autoConf atomic.Pointer[lineCheck]
	// mu guards what follows.
	mu sync.Mutex
	// warnedOtherFiles is the start time of the last server that was reported to read other configuration files.
	warnedOtherFiles string
	// rejected caches the parameters that this server rejects, with its messages. The key is the set of parameters that
	// was checked, so the check does not run at every write of the configuration.
	rejected map[string]map[string]string
}

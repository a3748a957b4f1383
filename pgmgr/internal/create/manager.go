// Package create fills an empty data directory: by initdb, a base backup or one of the operator's methods.
package create

import (
	"github.com/pgregent/regent/pgmgr/internal/archive"
	"github.com/pgregent/regent/pgmgr/internal/conffile"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/rejoin"
	"github.com/pgregent/regent/pgmgr/internal/server"
)

// Manager carries out this package's operations on one instance.
type Manager struct {
	*instance.Instance
	Archive *archive.Manager
	Conf    *conffile.Manager
	Rejoin  *rejoin.Manager
	Server  *server.Manager
}

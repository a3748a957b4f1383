// Package restore restores a backup up to a point in time, either in place of the cluster's data or beside it.
package restore

import (
	"sync/atomic"

	"github.com/pgregent/regent/pgmgr/internal/archive"
	"github.com/pgregent/regent/pgmgr/internal/conffile"
	"github.com/pgregent/regent/pgmgr/internal/create"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/monitor"
	"github.com/pgregent/regent/pgmgr/internal/rejoin"
	"github.com/pgregent/regent/pgmgr/internal/server"
	"github.com/pgregent/regent/pgmgr/internal/slots"
	"github.com/pgregent/regent/pgmgr/retained"
	"github.com/pgregent/regent/pgmgr/upgrade"
)

// Manager carries out this package's operations on one instance.
type Manager struct {
	*instance.Instance
	Archive  *archive.Manager
	Conf     *conffile.Manager
	Create   *create.Manager
	Retained *retained.Manager
	Upgrade  *upgrade.Manager

	// foreign is the last result of ForeignTimeline, and outlasted the last one after which the primary has switched its WAL.
	foreign, outlasted atomic.Uint32
}

// New returns a Manager with all the parts below it. Each gets the instance, and the parts that it calls.
func New(in *instance.Instance) *Manager {
	m := &Manager{Instance: in, Archive: &archive.Manager{Instance: in}, Retained: &retained.Manager{Instance: in}}
	m.Conf = &conffile.Manager{Instance: in, Archive: m.Archive, Monitor: new(monitor.Monitor)}
	srv := &server.Manager{Instance: in, Archive: m.Archive, Conf: m.Conf, Monitor: m.Conf.Monitor, Slots: &slots.Manager{Instance: in}}
	join := &rejoin.Manager{Instance: in, Archive: m.Archive, Conf: m.Conf, Server: srv}
	m.Create = &create.Manager{Instance: in, Archive: m.Archive, Conf: m.Conf, Rejoin: join, Server: srv}
	m.Upgrade = &upgrade.Manager{Instance: in, Retained: m.Retained}
	return m
}

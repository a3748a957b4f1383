// Package setup has the commands init and join, which take a cluster from bare hosts to production. Files are made in
// one place and carried to the hosts, so there is no new port or protocol.
//
//	spec        the description of a cluster, and its checks
//	authority   certificates
//	bundle      the bundle for one host
//	plan        the work of init: the cluster's directory, the bundles, and rotations
//	render      the files of one host
//	document    such a file as settings, to compare and merge
//	nolink      files in directories that another user may control
//	install     the work of join: checks, files, units, progress
package setup

import (
	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/ctl/session"
)

// Commands returns init and join.
func Commands(a *session.App) []*cobra.Command {
	return []*cobra.Command{initCommand(a), joinCommand(a)}
}

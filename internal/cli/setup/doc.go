// Package setup has the commands init, apply and join, which take a cluster from bare hosts to production. Bundles are
// made in one place, and reach the hosts over SSH or by hand, so there is no new port.
//
//	spec        the description of a cluster, and its checks
//	authority   certificates
//	bundle      the bundle for one host
//	plan        the work of init: the cluster's directory, the bundles, and rotations
//	render      the files of one host
//	applied     the cluster's record of the plan that it has
//	catalog     its databases, users and extensions
//	document    such a file as settings, to compare and merge
//	nolink      files in directories that another user may control
//	install     the work of join: checks, files, units, progress
//	apply       the work of apply: what differs, and the order of the steps
//	remote      its connection to a host
//	onhost      its requests, and their work on the host
package setup

import (
	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/client/session"
)

// Commands returns init, apply and join.
func Commands(a *session.App) []*cobra.Command {
	return []*cobra.Command{initCommand(a), applyCommand(a), joinCommand(a), hostCommand(a)}
}

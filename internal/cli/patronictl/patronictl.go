package patronictl

import (
	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/client/session"
)

// Commands returns the commands that patronictl has too.
func Commands(a *session.App) []*cobra.Command {
	return []*cobra.Command{
		listCommand(a), topologyCommand(a), switchoverCommand(a), failoverCommand(a), pauseCommand(a), resumeCommand(a),
		demoteClusterCommand(a), promoteClusterCommand(a), restartCommand(a), reloadCommand(a), reinitCommand(a), flushCommand(a),
		historyCommand(a), showConfigCommand(a), editConfigCommand(a), dsnCommand(a), versionCommand(a), queryCommand(a), removeCommand(a),
	}
}

package cutover

import (
	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/client/session"
)

// Commands returns pg-upgrade and restore.
func Commands(a *session.App) []*cobra.Command {
	return []*cobra.Command{pgUpgradeCommand(a), restoreCommand(a)}
}

package inspect

import (
	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/client/session"
)

// Commands returns the commands that explain and diagnose.
func Commands(a *session.App) []*cobra.Command {
	return []*cobra.Command{
		whyCommand(a), journalGroup(a), incidentCommand(a), supportBundleCommand(a), fsmGroup(a), doctorCommand(a), slotsCommand(a),
		topCommand(a),
	}
}

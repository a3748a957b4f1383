package store

import (
	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/client/session"
)

// Commands returns raft, dcs and end-lease.
func Commands(a *session.App) []*cobra.Command {
	return []*cobra.Command{raftGroup(a), dcsGroup(a), endLeaseCommand(a)}
}

package agent

import (
	"maps"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
)

// translateStandby adds the settings of a standby cluster. It turns synchronous mode off there, because nothing
// commits.
func translateStandby(s config.Settings, set *events.Settings, server *pgmgr.Config) {
	if c := s.Standby; c != nil {
		set.Standby = &events.StandbyCluster{Remote: c.Remote}
		set.Restores = false // without a leader, the standby cluster's own methods are used
		set.Sync, set.SyncStrict, server.Sync, server.SyncStrict = false, false, false, false
		server.Standby = &pgmgr.StandbyCluster{Remote: c.Remote, Slot: c.Slot, Leader: s.Postgres.StandbyLeader, Copies: c.Methods}
		server.Standby.OwnRestoreCommand = server.StandbyRestoreCommand()
		recovery := map[string]string{}
		maps.Copy(recovery, server.RecoveryConf)
		maps.Copy(recovery, c.Recovery)
		server.RecoveryConf = recovery
	}
	set.Archive, set.StandbyData = server.ReadsArchive(), server.WrittenForStandbyCluster()
}

package agent

import "github.com/pgregent/regent/fsm"

// tellImpostors logs, once, that a foreign replication connection uses a member's name.
func (a *Agent) tellImpostors(before *fsm.State) {
	if a.state.Sync.Suspect == 0 {
		return
	}
	if names := a.state.Member().Impostors; names != "" && names != before.Member().Impostors {
		a.log.Warn("another replication client uses the name of a member, so that member can't be a synchronous standby: "+
			"find it in pg_stat_replication, and give it another application_name", "members", names)
	}
}

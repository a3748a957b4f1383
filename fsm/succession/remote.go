package succession

import (
	"fmt"

	"github.com/pgregent/regent/events"
)

// RemoteServer is the answer of one of the servers that a standby cluster follows.
type RemoteServer struct {
	At       events.Upstream
	System   events.SystemID
	Primary  bool
	Timeline events.Timeline
	Position events.LSN
}

// RemoteEnd is how far the remote's WAL goes, and the address of the server that has it all.
type RemoteEnd struct {
	LSN events.LSN
	At  string
}

// CheckRemote returns why a standby cluster may not be promoted (S58), or else the WAL that its leader must have first.
// A server that did not answer is no objection, since a standby cluster exists for the day when the remote is gone.
func CheckRemote(servers []RemoteServer, leader events.PostgresState) (end RemoteEnd, objection string) {
	for _, one := range servers {
		switch {
		case one.System != leader.Data.SystemID:
		case one.Primary:
			return RemoteEnd{}, one.At.Addr() + " is still a primary: demote its cluster first"
		case one.Position > end.LSN && one.Timeline >= leader.Timeline:
			end = RemoteEnd{one.Position, one.At.Addr()}
		}
	}
	return end, ""
}

// Missing says what the standby leader lacks of that WAL; empty: nothing.
func (e RemoteEnd) Missing(leader events.PostgresState) string {
	has := max(leader.Received, leader.Replayed)
	if has >= e.LSN {
		return ""
	}
	return fmt.Sprintf("%s has WAL up to %s, and the standby leader up to %s: make it the only host of standby_cluster to get the rest",
		e.At, e.LSN, has)
}

package succession

import (
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
)

// RemoteServer is the answer of one of the servers that a standby cluster follows.
type RemoteServer = events.RemoteServer

// RemoteEnd is how far the remote's WAL goes, and the address of the server that has it all.
type RemoteEnd struct {
	LSN events.LSN
	At  string
}

// CheckRemote returns why a standby cluster may not be promoted (S58), or else the WAL that its leader must have first.
// A server that can't be reached is no objection, since a standby cluster exists for the day when the remote is gone.
func CheckRemote(servers []RemoteServer, leader events.PostgresState) (end RemoteEnd, objection string) {
	var newest events.Timeline // a server on an older one has missed a failover of the remote, and its further WAL is abandoned
	var ours []RemoteServer
	for _, one := range servers {
		switch {
		case one.System != leader.Data.SystemID:
			continue
		case one.Primary:
			return RemoteEnd{}, one.At.Addr() + " is still a primary: demote its cluster first, with `regent demote-cluster` there"
		case !one.Indirect:
			newest = max(newest, one.Timeline)
		}
		ours = append(ours, one)
		if one.Position > end.LSN && one.Timeline >= leader.Timeline && one.Forked == "" {
			end = RemoteEnd{one.Position, one.At.Addr()}
		}
	}
	// The servers that a demoted cluster is pointed at are those of this one, which need not let their own leader in.
	demoted := slices.ContainsFunc(ours, func(one RemoteServer) bool { return one.Demoted && !one.Indirect })
	for _, one := range servers {
		answered := slices.ContainsFunc(ours, func(other RemoteServer) bool { return other.At.Addr() == one.StreamsFrom })
		mayBeRemote := !one.Indirect || !demoted && one.System == ""
		at := one.At.Addr()
		switch {
		case one.Forked != "" && !one.Indirect && one.Timeline == newest:
			return RemoteEnd{}, at + " has WAL that this cluster can't receive (" + one.Forked + "): " +
				"if the remote has the right data, reinitialize this cluster; if this one has, give --ignore-remote"
		case one.StreamsFrom != "" && !answered && !one.Demoted: // a demoted one may know this cluster by another address
			return RemoteEnd{}, at + " streams from " + one.StreamsFrom + ", which can't be checked and may be a primary" + ifGone
		case one.Later > max(one.Position, end.LSN):
			return RemoteEnd{}, at + " is a standby that still gets new WAL: run `regent demote-cluster` in the cluster of its primary first"
		case one.Refuses != "" && mayBeRemote:
			return RemoteEnd{}, at + " is running, and can't be checked (" + one.Refuses + ")" + ifGone
		case len(ours) == 0:
			return RemoteEnd{}, at + " runs another database system, which may be the remote after a major upgrade" + ifGone
		}
	}
	if leader.Streaming && len(ours) == 0 {
		return RemoteEnd{}, "the standby leader still streams from the remote, which accepts no new connection" + ifGone
	}
	return end, ""
}

const ifGone = ": fix that first. Or, if the remote accepts no writes, `regent promote-cluster --ignore-remote` goes on, " +
	"and loses the commits that this cluster lacks"

// Missing says what the standby leader lacks of that WAL; empty: nothing.
func (e RemoteEnd) Missing(leader events.PostgresState) string {
	has := max(leader.Received, leader.Replayed)
	if has >= e.LSN {
		return ""
	}
	return fmt.Sprintf("%s has WAL up to %s, and the standby leader up to %s: make it the only host of standby_cluster to get the rest, "+
		"or lose it with `regent promote-cluster --ignore-remote`", e.At, e.LSN, has)
}

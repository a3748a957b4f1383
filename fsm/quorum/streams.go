package quorum

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// Streams are the replication connections under a member's name. PostgreSQL counts each of them as that standby.
func Streams(all []events.StandbyState, n events.NodeName) (out []events.StandbyState) {
	for _, st := range all {
		if Same(st.Name, n) {
			out = append(out, st)
		}
	}
	return out
}

// DataOf returns a member's entry. Its ID is empty if there is none.
func DataOf(all []events.SyncData, n events.NodeName) events.SyncData {
	if i := slices.IndexFunc(all, func(d events.SyncData) bool { return Same(d.Member, n) }); i >= 0 {
		return all[i]
	}
	return events.SyncData{}
}

// Impersonated reports whether another program streams under the member's name, such as pg_receivewal, a subscription,
// or a member of another cluster. That is so if there are two connections, or if there is one and the member publishes
// that it doesn't stream. Only agents that publish a DataID are known to publish that promptly.
func Impersonated(all []events.StandbyState, m events.Member) bool {
	streams := slices.DeleteFunc(Streams(all, m.Name), func(st events.StandbyState) bool { return st.State == "backup" })
	return len(streams) > 1 || len(streams) == 1 && streams[0].State == "streaming" && m.DataID != "" && m.ReplicationState != "streaming"
}

// replaced reports that the key names the member for other data than it has now (S36). It has to leave the key, and join it again
// as a new standby does.
func (s *Situation) replaced(m events.Member) bool {
	id := DataOf(s.Key.Data, m.Name).ID
	return id != "" && id != m.DataID
}

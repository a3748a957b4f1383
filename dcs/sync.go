package dcs

import (
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// fieldSyncData of the sync key and the status key is ours: {"NAME": {"id": "…", "lsn": N}, …} (safety rule S36).
const fieldSyncData = "regent_data"

// EncodeSync writes the sync key's value as Patroni does; standbys are sorted and joined.
func EncodeSync(leader events.NodeName, quorum int, standbys []events.NodeName) []byte {
	return EncodeSyncKey(events.Sync{Leader: leader, Quorum: quorum, Standbys: standbys})
}

// EncodeSyncKey is EncodeSync with the data that the names stand for, in a field that Patroni ignores.
func EncodeSyncKey(k events.Sync) []byte {
	names := make([]string, len(k.Standbys))
	for i, name := range k.Standbys {
		names[i] = string(name)
	}
	slices.Sort(names)
	joined := value{}
	if len(names) > 0 {
		joined = ofString(strings.Join(names, ","))
	}
	v := object().
		with("leader", ofString(string(k.Leader))).
		with("quorum", ofInt(int64(k.Quorum))).
		with("sync_standby", joined)
	withSyncData(v, k.Data)
	return v.bytes()
}

func withSyncData(v *value, data []events.SyncData) {
	if len(data) == 0 {
		return
	}
	all := object()
	for _, d := range data {
		all.set(string(d.Member), *object().with("id", ofString(string(d.ID))).with("lsn", ofUint(uint64(d.LSN))))
	}
	v.set(fieldSyncData, *all)
}

func decodeSync(kv KV) events.Sync {
	out := events.Sync{Version: kv.Version}
	doc := ofRaw(kv.Value)
	leader := doc.get("leader").str()
	if leader == "" {
		return out // without a leader the rest says nothing
	}
	out.Leader = events.NodeName(leader)
	for _, name := range strings.Split(doc.get("sync_standby").str(), ",") {
		if name = strings.TrimSpace(name); name != "" {
			out.Standbys = append(out.Standbys, events.NodeName(name))
		}
	}
	if n, ok := doc.get("quorum").integer(); ok && n > 0 && n <= int64(len(kv.Value)) {
		out.Quorum = int(n)
	}
	out.Data = decodeSyncData(doc.get(fieldSyncData))
	return out
}

// decodeSyncData leaves out what has no identity.
func decodeSyncData(v value) (out []events.SyncData) {
	for i, name := range v.keys {
		lsn, _ := v.items[i].get("lsn").integer()
		if id := v.items[i].get("id").str(); id != "" {
			out = append(out, events.SyncData{Member: events.NodeName(name), ID: events.DataID(id), LSN: toLSN(lsn)})
		}
	}
	slices.SortFunc(out, func(a, b events.SyncData) int { return strings.Compare(string(a.Member), string(b.Member)) })
	return out
}

package dcs

import (
	"math"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pyjson"
)

// fieldSyncData is Regent's own field in the sync key and the status key: {"NAME": {"id": "…", "lsn": N}, …} (safety
// rule S36).
const fieldSyncData = "regent_data"

// fieldSyncHistory is Regent's own field in the sync key: {"timeline": N, "fork": N} (safety rule S72).
const fieldSyncHistory = "regent_history"

// EncodeSync writes the sync key's value as Patroni does; standbys are sorted and joined.
func EncodeSync(leader events.NodeName, quorum int, standbys []events.NodeName) []byte {
	return EncodeSyncKey(events.Sync{Leader: leader, Quorum: quorum, Standbys: standbys})
}

// EncodeSyncKey is like EncodeSync, but adds the identity and position of each member's data, in a field that Patroni
// ignores.
func EncodeSyncKey(k events.Sync) []byte {
	names := make([]string, len(k.Standbys))
	for i, name := range k.Standbys {
		names[i] = string(name)
	}
	slices.Sort(names)
	joined := pyjson.Value{}
	if len(names) > 0 {
		joined = pyjson.String(strings.Join(names, ","))
	}
	v := object().
		With("leader", pyjson.String(string(k.Leader))).
		With("quorum", pyjson.Int(int64(k.Quorum))).
		With("sync_standby", joined)
	withSyncData(v, k.Data)
	if h := k.History; h.Timeline != 0 {
		v.Set(fieldSyncHistory, *object().With("timeline", pyjson.Uint(uint64(h.Timeline))).With("fork", pyjson.Uint(uint64(h.Fork))))
	}
	return v.Compact()
}

func withSyncData(v *pyjson.Value, data []events.SyncData) {
	if len(data) == 0 {
		return
	}
	all := object()
	for _, d := range data {
		all.Set(string(d.Member), *object().With("id", pyjson.String(string(d.ID))).With("lsn", pyjson.Uint(uint64(d.LSN))))
	}
	v.Set(fieldSyncData, *all)
}

func decodeSync(kv KV) events.Sync {
	out := events.Sync{Version: kv.Version}
	doc := ofRaw(kv.Value)
	leader := doc.Get("leader").Str()
	if leader == "" {
		return out // without a leader the rest has no meaning
	}
	out.Leader = events.NodeName(leader)
	for name := range strings.SplitSeq(doc.Get("sync_standby").Str(), ",") {
		if name = strings.TrimSpace(name); name != "" {
			out.Standbys = append(out.Standbys, events.NodeName(name))
		}
	}
	if n, ok := doc.Get("quorum").Integer(); ok && n > 0 && n <= int64(len(kv.Value)) {
		out.Quorum = int(n)
	}
	out.Data = decodeSyncData(doc.Get(fieldSyncData))
	history := doc.Get(fieldSyncHistory)
	if n, ok := history.Get("timeline").Integer(); ok && n > 0 && n <= math.MaxUint32 {
		out.History = events.SyncHistory{Timeline: events.Timeline(n), Fork: lsnOf(history.Get("fork"))}
	}
	return out
}

// decodeSyncData leaves out what has no identity.
func decodeSyncData(v pyjson.Value) (out []events.SyncData) {
	for i, name := range v.Keys() {
		if id := v.Items()[i].Get("id").Str(); id != "" {
			out = append(out, events.SyncData{Member: events.NodeName(name), ID: events.DataID(id), LSN: lsnOf(v.Items()[i].Get("lsn"))})
		}
	}
	slices.SortFunc(out, func(a, b events.SyncData) int { return strings.Compare(string(a.Member), string(b.Member)) })
	return out
}

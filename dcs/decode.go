package dcs

import (
	"cmp"
	"encoding/json"
	"sort"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pyjson"
)

// Decode converts a View into the cluster that it describes. It accepts every format that Patroni reads, including old
// ones, and never fails. As in Patroni, an unreadable value counts as absent or empty.
func Decode(v View) events.ClusterView {
	out := events.ClusterView{Revision: v.Revision, Age: v.Age}
	for _, kv := range v.KVs {
		switch kv.Key {
		case KeyLeader:
			out.Leader = decodeLeader(kv)
		case KeyConfig:
			out.Config, out.Move = decodeConfig(kv), decodeMove(kv)
		case KeySync:
			out.Sync = decodeSync(kv)
		case KeyFailover:
			out.Failover = decodeFailover(kv)
		case KeyHistory:
			out.History = decodeHistory(kv)
		case KeyFailsafe:
			out.Failsafe = decodeFailsafe(kv)
		case KeyTerm:
			out.Term = decodeTerm(kv)
		default:
			if name, ok := MemberName(kv.Key); ok {
				m, host := decodeMember(name, kv), v.Hosts[name]
				m.Barred, m.Grace = cmp.Or(m.Barred, host.Ending), host.Grace
				out.Members = append(out.Members, m)
			}
		}
	}
	out.Initialize = decodeInitialize(v)
	out.Status = decodeStatus(v)
	sort.Slice(out.Members, func(i, j int) bool { return out.Members[i].Name < out.Members[j].Name })
	return out
}

func decodeLeader(kv KV) events.Leader {
	return events.Leader{
		Name: events.NodeName(kv.Value), Lease: kv.Lease, Created: kv.Created, Version: kv.Version,
	}
}

// decodeInitialize also finds the bootstrapper, whose name counts only when it was
// written together with the empty key (see KeyBootstrap).
func decodeInitialize(v View) events.Initialize {
	kv, ok := v.Get(KeyInitialize)
	if !ok {
		return events.Initialize{}
	}
	out := events.Initialize{Version: kv.Version, SystemID: events.SystemID(kv.Value)}
	if claim, ok := v.Get(KeyBootstrap); ok && out.SystemID == "" && claim.Version == kv.Version {
		out.By = events.NodeName(ofRaw(claim.Value).Get("by").Str())
	}
	return out
}

func decodeConfig(kv KV) events.DynamicConfig {
	if !isObject(kv.Value) {
		return events.DynamicConfig{Broken: kv.Version}
	}
	return events.DynamicConfig{Version: kv.Version, Raw: json.RawMessage(kv.Value)}
}

// lsnOf returns 0 for anything but a positive whole number.
func lsnOf(v pyjson.Value) events.LSN {
	n, _ := v.Integer()
	return events.LSN(max(n, 0))
}

func decodeFailover(kv KV) events.FailoverRequest {
	out := events.FailoverRequest{Version: kv.Version}
	doc, err := pyjson.Parse(kv.Value)
	if err != nil {
		// This is the old format from before JSON: leader:candidate, where either may be missing.
		leader, candidate, ok := strings.Cut(string(kv.Value), ":")
		if ok && !strings.ContainsAny(string(kv.Value), "{}[]\"") {
			out.Leader = events.NodeName(strings.TrimSpace(leader))
			out.Candidate = events.NodeName(strings.TrimSpace(candidate))
		}
		return out
	}
	out.Leader = events.NodeName(doc.Get("leader").Str())
	out.Candidate = events.NodeName(doc.Get("member").Str())
	if out.Pending() {
		out.ScheduledAt, out.DropSlots = doc.Get("scheduled_at").Str(), doc.Get(fieldDropSlots).Truthy()
	}
	if out.Leader != "" && out.Candidate == "" {
		out.Site = events.Site(doc.Get("site").Str())
	}
	return out
}

// decodeFailsafe reads the members that the primary must reach in failsafe mode. A name without an address counts too.
func decodeFailsafe(kv KV) events.Failsafe {
	out := events.Failsafe{Version: kv.Version}
	doc := ofRaw(kv.Value)
	for i, name := range doc.Keys() {
		out.Members = append(out.Members, events.FailsafeMember{Name: events.NodeName(name), APIURL: doc.Items()[i].Str()})
	}
	sort.Slice(out.Members, func(i, j int) bool { return out.Members[i].Name < out.Members[j].Name })
	return out
}

// decodeHistory keeps Version at zero when the value, or its last line, can't be
// read: the cluster's timeline is then unknown, not 1.
func decodeHistory(kv KV) events.History {
	doc := ofRaw(kv.Value)
	if doc.Kind() != pyjson.KindList {
		return events.History{}
	}
	out := events.History{Version: kv.Version, Raw: json.RawMessage(kv.Value)}
	for i, row := range doc.Items() {
		line, ok := decodeHistoryLine(row)
		if ok {
			out.Lines = append(out.Lines, line)
		} else if i == len(doc.Items())-1 {
			return events.History{}
		}
	}
	return out
}

func decodeHistoryLine(row pyjson.Value) (events.HistoryLine, bool) {
	if row.Kind() != pyjson.KindList || len(row.Items()) < 3 {
		return events.HistoryLine{}, false
	}
	timeline, okTL := row.Items()[0].Integer()
	lsn, okLSN := row.Items()[1].Integer()
	if !okTL || !okLSN || timeline <= 0 || timeline >= 1<<32-1 || lsn < 0 {
		return events.HistoryLine{}, false
	}
	line := events.HistoryLine{
		Timeline: events.Timeline(timeline), LSN: events.LSN(lsn), Reason: row.Items()[2].Str(),
	}
	if len(row.Items()) > 3 {
		line.Timestamp = row.Items()[3].Str()
	}
	if len(row.Items()) > 4 {
		line.NewLeader = events.NodeName(row.Items()[4].Str())
	}
	return line, true
}

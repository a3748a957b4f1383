package dcs

import (
	"encoding/json"
	"net/url"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pyjson"
)

// decodeMember never fails. A member with an unreadable value exists with only its name, so it is not a candidate for
// anything.
func decodeMember(name events.NodeName, kv KV) events.Member {
	m := events.Member{Name: name, Lease: kv.Lease, Tags: events.Tags{FailoverPriority: 1}}
	doc := ofRaw(kv.Value)
	if !doc.IsObject() {
		m.ConnURL, m.APIURL = splitConnURL(string(kv.Value))
		return m
	}
	m.ConnURL = doc.Get("conn_url").Str()
	m.APIURL = doc.Get("api_url").Str()
	m.State = doc.Get("state").Str()
	m.Role = doc.Get("role").Str()
	m.Version = doc.Get("version").Str()
	m.Site = events.Site(doc.Get("site").Str())
	m.Regent = doc.Get(fieldRegent).Str()
	if m.Regent != "" {
		m.HandOff = events.LeaseID(doc.Get(fieldHandOff).Str())
		m.Takeover, m.TakeoverInFailsafe = doc.Get(fieldTakeover).Truthy(), doc.Get(fieldInFailsafe).Truthy()
		m.Barred, m.Orphan = doc.Get(fieldBarred).Str(), events.NodeName(doc.Get(fieldOrphan).Str())
		m.Move, m.GivenUp, m.Lost = doc.Get(fieldMemberMove).Str(), doc.Get(fieldGivenUp).Str(), doc.Get(fieldLost).Str()
		m.StuckSlots, m.Slots = doc.Get(fieldStuckSlots).Str(), listOf[events.SlotReport](doc, fieldSlots)
		m.AwaitsDelay, m.RestartDue = doc.Get(fieldAwaits).Truthy(), doc.Get(fieldRestartDue).Truthy()
		m.AwaitsArchive, m.Rewinds = doc.Get(fieldArchiveWait).Truthy(), doc.Get(fieldRewinds).Truthy()
		m.PlannedStop, m.ArchiveBypass = doc.Get(fieldPlannedStop).Str(), doc.Get(fieldBypass).Str()
		m.ApplyDelay, _ = time.ParseDuration(doc.Get(fieldApplyDelay).Str())
		m.Outage, _ = time.ParseDuration(doc.Get(fieldOutage).Str()) // unreadable: none
		if doc.Has(fieldArchive) && json.Unmarshal(doc.Get(fieldArchive).Compact(), &m.Archive) != nil {
			m.Archive = events.Archiving{}
		}
		m.DataID, m.Impostors = events.DataID(doc.Get(fieldDataID).Str()), doc.Get(fieldImpostors).Str()
		m.LocalCommit = doc.Get(fieldLocalCommit).Truthy()
		m.Stranded, m.Relay = doc.Get(fieldStranded).Str(), events.Relay(doc.Get(fieldRelay).Str())
		m.Misconfigured = doc.Get(fieldMisconfig).Truthy()
		if version, ok := doc.Get(fieldExactUnder).Integer(); ok && version > 0 {
			m.ExactUnder = events.Revision(version)
		}
		if version, ok := doc.Get(fieldLeaderCheck).Integer(); ok && version > 0 {
			m.LeaderCheck = events.Revision(version)
		}
		m.StandbyCluster = doc.Get(fieldCluster).Str() == "standby"
		m.Unfit, m.Unfenced = doc.Get(fieldUnfit).Str(), doc.Get(fieldUnfenced).Str()
	}
	m.XLogLocation = lsnOf(doc.Get("xlog_location"))
	m.ReceiveLSN = lsnOf(doc.Get("receive_lsn"))
	m.ReplayLSN = lsnOf(doc.Get("replay_lsn"))
	m.ReplicationState = doc.Get("replication_state").Str()
	if tl, ok := doc.Get("timeline").Integer(); ok && tl > 0 && tl < 1<<32 {
		m.Timeline = events.Timeline(tl)
	}
	m.CheckpointPending = doc.Has("checkpoint_after_promote") && !doc.Get("checkpoint_after_promote").Truthy()
	m.PendingRestart = doc.Get("pending_restart").Truthy()
	m.Pause = doc.Get("pause").Truthy()
	if tags := doc.Get("tags"); tags.IsObject() {
		m.Tags = decodeTags(tags)
	}
	return m
}

// splitConnURL reads the oldest form of a member's value: a connection URL that
// carries the API's address as application_name.
func splitConnURL(s string) (conn, api string) {
	if !strings.HasPrefix(s, "postgres://") && !strings.HasPrefix(s, "postgresql://") {
		return "", ""
	}
	u, err := url.Parse(s)
	if err != nil {
		return "", ""
	}
	query := u.Query()
	api = query.Get("application_name")
	query.Del("application_name")
	u.RawQuery = query.Encode()
	return u.String(), api
}

// DecodeTags reads a member's tags, from its key or from its API responses. A value that is not a mapping gives the
// defaults.
func DecodeTags(raw json.RawMessage) events.Tags {
	tags := ofRaw(raw)
	if !tags.IsObject() {
		return events.Tags{FailoverPriority: 1}
	}
	return decodeTags(tags)
}

// Flag reads a flag as Regent and Patroni members write it: true, "on", 1.
func Flag(raw json.RawMessage) bool { return ofRaw(raw).IsOn() }

// decodeTags applies the rules by which nofailover and failover_priority, and the
// like for synchronous replication, override each other: the flag wins when present.
func decodeTags(tags pyjson.Value) events.Tags {
	t := events.Tags{
		FailoverPriority: 1,
		NoLoadBalance:    tags.Get("noloadbalance").IsOn(),
		CloneFrom:        tags.Get("clonefrom").IsOn(),
		NoStream:         tags.Get("nostream").IsOn(),
		ReplicateFrom:    events.NodeName(tags.Get("replicatefrom").Str()),
		Raw:              tags.Sorted().Compact(),
	}
	if n, ok := tags.Get("failover_priority").Integer(); ok {
		t.FailoverPriority = int(max(min(n, 1<<30), -1<<30))
	}
	t.NoFailover = t.FailoverPriority <= 0
	if tags.Has("nofailover") {
		t.NoFailover = tags.Get("nofailover").IsOn()
	}
	if n, ok := tags.Get("sync_priority").Integer(); ok {
		t.NoSync, t.SyncPriority = n <= 0, int(max(min(n, 1<<30), 0))
	}
	if tags.Has("nosync") {
		t.NoSync = tags.Get("nosync").IsOn()
	}
	return t
}

package dcs

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pyjson"
)

// MemberData is what a member publishes under its key. Zero values are left out of
// the JSON, except for the first five fields, which Patroni always writes.
type MemberData struct {
	ConnURL string // postgres://HOST:PORT/DATABASE, no credentials
	APIURL  string // http(s)://HOST:PORT/patroni
	State   string
	Role    string
	// Version is a Patroni version as dotted integers, because readers branch on it. It is never Regent's own version.
	Version  string
	ProxyURL string
	// CheckpointPending writes checkpoint_after_promote:false; true is never written.
	CheckpointPending bool
	// Tags as configured, a JSON mapping; see PublishedTags.
	Tags                 json.RawMessage
	PendingRestart       bool
	PendingRestartReason json.RawMessage
	XLogLocation         events.LSN
	ReplayLSN            events.LSN
	ReceiveLSN           events.LSN
	ReplicationState     string
	Timeline             events.Timeline
	ScheduledRestart     json.RawMessage
	Pause                bool
	Site                 events.Site

	// Regent is the member's Regent version. Patroni ignores it and the fields after it. A member without it is taken to
	// run Patroni.
	Regent string
	// HandOff is the lease that the leader key may be moved to (safety rule S15).
	HandOff events.LeaseID
	// Takeover is true if the member takes part in takeovers before a lease ends (safety rule S32).
	Takeover bool
	// TakeoverInFailsafe is true if it has applied regent.takeover_in_failsafe.
	TakeoverInFailsafe bool
	// DataID identifies the member's data directory (safety rule S36).
	DataID events.DataID
	// Impostors lists the members whose name another client uses to stream from this one.
	Impostors string
	// LocalCommit is true if synchronous_commit makes this primary's commits wait for no standby.
	LocalCommit bool
	// Misconfigured and ExactUnder are those of events.Member.
	Misconfigured bool
	ExactUnder    events.Revision
	// LeaderCheck is the version of the sync key that an unreachable leader is asked to replace.
	LeaderCheck events.Revision
	// Unfit says why the member's last promotion failed. Unfenced says why its primary runs without a fencing deadline.
	Unfit, Unfenced string
	// Barred says why the state of the member's host keeps it from leading.
	Barred string
	// Orphan is a primary that the member found running while there is no leader.
	Orphan events.NodeName
	// GivenUp describes the diverged WAL that the member discarded when it rejoined.
	GivenUp string
	// Lost says which commits that WAL had.
	Lost string
	// Outage is how long clients could not write when the member took over.
	Outage time.Duration
	// StuckSlots are slots that retain WAL on a standby without serving a consumer.
	StuckSlots string
	// RestartDue is true if the standby is about to be restarted to install its copies of logical slots.
	RestartDue bool
	// PlannedStop, ArchiveBypass, AwaitsArchive and Rewinds are those of events.Member.
	PlannedStop, ArchiveBypass string
	AwaitsArchive, Rewinds     bool
	// Slots are the permanent slots, as the member has them.
	Slots []events.SlotReport
	// ApplyDelay is recovery_min_apply_delay. AwaitsDelay is true if the member is not streaming because of that delay.
	ApplyDelay  time.Duration
	AwaitsDelay bool
	// Archive is what the member knows about the WAL archive, and what it still has to archive.
	Archive events.Archiving
	// Stranded is why a replica doesn't stream, when waiting doesn't help.
	Stranded string
	// Relay is how far a standby leader has got with following its remote.
	Relay events.Relay
	// StandbyCluster is true if the member regards the cluster as a standby cluster.
	StandbyCluster bool
	// Move is the epoch of the DCS migration whose target the member has reached.
	Move string
	// Extra fields follow in the order given.
	Extra []Field
}

// Field is one more field of a member's JSON.
type Field struct {
	Name  string
	Value json.RawMessage
}

// EncodeMember encodes a member's value: Patroni's fields in Patroni's order, and then Regent's.
func EncodeMember(m MemberData) []byte {
	v := object().
		With("conn_url", pyjson.String(m.ConnURL)).
		With("api_url", pyjson.String(m.APIURL)).
		With("state", pyjson.String(m.State)).
		With("role", pyjson.String(m.Role)).
		With("version", pyjson.String(m.Version))
	v.SetText("proxy_url", m.ProxyURL)
	if m.CheckpointPending {
		v.Set("checkpoint_after_promote", pyjson.Bool(false))
	}
	if tags := ofRaw(m.Tags); tags.IsObject() && len(tags.Keys()) > 0 {
		v.Set("tags", tags)
	}
	v.SetFlag("pending_restart", m.PendingRestart)
	withRaw(v, "pending_restart_reason", m.PendingRestartReason)
	withLSN(v, "xlog_location", m.XLogLocation)
	withLSN(v, "replay_lsn", m.ReplayLSN)
	withLSN(v, "receive_lsn", m.ReceiveLSN)
	v.SetText("replication_state", m.ReplicationState)
	if m.Timeline != 0 {
		v.Set("timeline", pyjson.Uint(uint64(m.Timeline)))
	}
	withRaw(v, "scheduled_restart", m.ScheduledRestart)
	v.SetFlag("pause", m.Pause)
	v.SetText("site", string(m.Site))
	withRegentsFields(v, m)
	for _, f := range m.Extra {
		withRaw(v, f.Name, f.Value)
	}
	return v.Compact()
}

func withRegentsFields(v *pyjson.Value, m MemberData) {
	v.SetText(fieldRegent, m.Regent)
	v.SetText(fieldHandOff, string(m.HandOff))
	v.SetFlag(fieldTakeover, m.Takeover)
	v.SetFlag(fieldInFailsafe, m.TakeoverInFailsafe)
	v.SetText(fieldDataID, string(m.DataID))
	v.SetText(fieldImpostors, m.Impostors)
	v.SetFlag(fieldLocalCommit, m.LocalCommit)
	v.SetFlag(fieldMisconfig, m.Misconfigured)
	withRevision(v, fieldExactUnder, m.ExactUnder)
	withRevision(v, fieldLeaderCheck, m.LeaderCheck)
	v.SetText(fieldUnfit, m.Unfit)
	v.SetText(fieldUnfenced, m.Unfenced)
	v.SetText(fieldBarred, m.Barred)
	v.SetText(fieldOrphan, string(m.Orphan))
	v.SetText(fieldGivenUp, m.GivenUp)
	v.SetText(fieldLost, m.Lost)
	v.SetText(fieldStuckSlots, m.StuckSlots)
	withList(v, fieldSlots, m.Slots)
	if m.ApplyDelay > 0 {
		v.SetText(fieldApplyDelay, m.ApplyDelay.String())
	}
	v.SetFlag(fieldRestartDue, m.RestartDue)
	v.SetText(fieldPlannedStop, m.PlannedStop)
	v.SetText(fieldBypass, m.ArchiveBypass)
	v.SetFlag(fieldArchiveWait, m.AwaitsArchive)
	v.SetFlag(fieldRewinds, m.Rewinds)
	v.SetFlag(fieldAwaits, m.AwaitsDelay)
	if m.Outage > 0 {
		v.SetText(fieldOutage, m.Outage.String())
	}
	if m.Archive != (events.Archiving{}) {
		raw, _ := json.Marshal(m.Archive) // strings and numbers always encode
		withRaw(v, fieldArchive, raw)
	}
	v.SetText(fieldStranded, m.Stranded)
	v.SetText(fieldRelay, string(m.Relay))
	if m.StandbyCluster {
		v.SetText(fieldCluster, "standby")
	}
	v.SetText(fieldMemberMove, m.Move)
}

// These are Regent's own fields of a member.
const (
	fieldRegent      = "regent"
	fieldHandOff     = "regent_lease"
	fieldTakeover    = "regent_takeover"
	fieldInFailsafe  = "regent_takeover_in_failsafe"
	fieldDataID      = "regent_data_id"
	fieldImpostors   = "regent_impostors"
	fieldMisconfig   = "regent_misconfigured"
	fieldExactUnder  = "regent_exact_under"
	fieldLocalCommit = "regent_local_commit"
	fieldLeaderCheck = "regent_leader_check"
	fieldUnfit       = "regent_unfit"
	fieldUnfenced    = "regent_unfenced"
	fieldBarred      = "regent_barred"
	fieldOrphan      = "regent_orphan"
	fieldGivenUp     = "regent_given_up"
	fieldLost        = "regent_lost"
	fieldStuckSlots  = "regent_stuck_slots"
	fieldSlots       = "regent_slots"
	fieldApplyDelay  = "regent_apply_delay"
	fieldRestartDue  = "regent_restart_due"
	fieldPlannedStop = "regent_planned_stop"
	fieldArchiveWait = "regent_awaits_archive"
	fieldRewinds     = "regent_rewinds"
	fieldBypass      = "regent_archive_bypass"
	fieldAwaits      = "regent_awaits_delay"
	fieldArchive     = "regent_archive"
	fieldOutage      = "regent_outage"
	fieldStranded    = "regent_stranded"
	fieldRelay       = "regent_relay"
	fieldCluster     = "regent_cluster"
)

// withList writes a list of records that hold only strings and numbers, unless it is empty.
func withList[T any](v *pyjson.Value, key string, items []T) {
	if len(items) > 0 {
		raw, _ := json.Marshal(items)
		withRaw(v, key, raw)
	}
}

// listOf reads what withList wrote. What can't be read counts as not there.
func listOf[T any](doc pyjson.Value, key string) (items []T) {
	if !doc.Has(key) || json.Unmarshal(doc.Get(key).Compact(), &items) != nil {
		return nil
	}
	return items
}

func withLSN(v *pyjson.Value, key string, lsn events.LSN) {
	if lsn != 0 {
		v.Set(key, pyjson.Uint(uint64(lsn)))
	}
}

func withRaw(v *pyjson.Value, key string, raw json.RawMessage) {
	if item := ofRaw(raw); !item.IsNull() {
		v.Set(key, item)
	}
}

// PublishedTags filters the configured tags as Patroni does before it publishes them. Well-known flags that are off are
// hidden, unless they override a priority tag. The result is nil if nothing is left.
func PublishedTags(configured json.RawMessage) json.RawMessage {
	tags := ofRaw(configured)
	out := object()
	for i, key := range tags.Keys() {
		switch key {
		case "clonefrom", "noloadbalance", "nostream":
			if !tags.Items()[i].Truthy() {
				continue
			}
		case "nofailover":
			if !tags.Items()[i].Truthy() && !tags.Has("failover_priority") {
				continue
			}
		case "nosync":
			if !tags.Items()[i].Truthy() && !tags.Has("sync_priority") {
				continue
			}
		}
		out.Set(key, tags.Items()[i])
	}
	if len(out.Keys()) == 0 {
		return nil
	}
	return out.Compact()
}

// StatusData is what the leader publishes under KeyStatus.
type StatusData struct {
	Optime events.LSN
	// Slots are positions by slot name; nil leaves the field out.
	Slots map[string]events.LSN
	// RetainSlots are the names of slots to keep; nil leaves the field out.
	RetainSlots []string
	// Final says that the leader has stopped for good at Optime. nil removes that from the key.
	Final *events.FinalPosition
	// SyncData has the positions of the members in the sync key; nil leaves the field as it is, and empty removes it.
	SyncData []events.SyncData
	// SlotLosses is treated like SyncData.
	SlotLosses []events.SlotLoss
	// CurrentSite is the leader's site; nil leaves the field as it is, and an empty site removes it.
	CurrentSite *events.Site
}

const (
	fieldSlotLosses = "regent_slot_losses" // of the status key
	fieldDropSlots  = "regent_drop_slots"  // of the failover key
)

// fieldFinal is Regent's own field of the status key. A writer that does not know it may leave it in place, so it is
// valid only while its position equals the key's optime.
const fieldFinal = "regent_final"

// EncodeStatus encodes the status key's value. prev is the value in the store. Its unknown fields, and those that s
// does not set, are kept after the others.
func EncodeStatus(prev []byte, s StatusData) []byte {
	v := object().With("optime", pyjson.Uint(uint64(s.Optime)))
	old := ofRaw(prev)
	if s.Slots != nil {
		slots := object()
		for _, name := range slices.Sorted(maps.Keys(s.Slots)) {
			slots.Set(name, pyjson.Uint(uint64(s.Slots[name])))
		}
		v.Set("slots", *slots)
	} else if old.Has("slots") {
		v.Set("slots", old.Get("slots"))
	}
	if s.RetainSlots != nil {
		v.Set("retain_slots", pyjson.Strings(slices.Sorted(slices.Values(s.RetainSlots))))
	} else if old.Has("retain_slots") {
		v.Set("retain_slots", old.Get("retain_slots"))
	}
	if s.CurrentSite != nil {
		v.SetText("current_site", string(*s.CurrentSite))
	}
	for i, key := range old.Keys() {
		if !v.Has(key) && key != fieldFinal && (key != fieldSyncData || s.SyncData == nil) &&
			(key != fieldSlotLosses || s.SlotLosses == nil) && (key != "current_site" || s.CurrentSite == nil) {
			v.Set(key, old.Items()[i])
		}
	}
	withSyncData(v, s.SyncData)
	withList(v, fieldSlotLosses, s.SlotLosses)
	if f := s.Final; f != nil {
		final := object().With("lsn", pyjson.Uint(uint64(f.LSN))).With("end", pyjson.Uint(uint64(f.End))).
			With("timeline", pyjson.Uint(uint64(f.Timeline))).With("holders", pyjson.Strings(f.Holders))
		final.SetFlag("planned", f.Planned)
		final.SetFlag("open", f.Open)
		final.SetFlag("vouched", f.Vouched)
		if f.ShutdownAt > 0 {
			final.Set("shutdown_at", pyjson.Uint(uint64(f.ShutdownAt)))
		}
		v.Set(fieldFinal, *final)
	}
	return v.Compact()
}

// EncodeOptime writes KeyOptime's value, for members older than Patroni 2.1.
func EncodeOptime(lsn events.LSN) []byte {
	return strconv.AppendUint(nil, uint64(lsn), 10)
}

// EncodeFailover writes the failover key's value. The zero request is "{}", which
// is how a request is cleared: the key is kept.
func EncodeFailover(f events.FailoverRequest) []byte {
	v := object()
	v.SetText("leader", string(f.Leader))
	v.SetText("member", string(f.Candidate))
	v.SetText("scheduled_at", f.ScheduledAt)
	v.SetText("site", string(f.Site))
	v.SetFlag(fieldDropSlots, f.DropSlots)
	return v.Compact()
}

// EncodeHistory writes the history key's value. Lines without a time or a new
// leader keep the three or four columns that older versions wrote.
func EncodeHistory(lines []events.HistoryLine) []byte {
	v := pyjson.List()
	for _, l := range lines {
		row := pyjson.List(pyjson.Uint(uint64(l.Timeline)), pyjson.Uint(uint64(l.LSN)), pyjson.String(l.Reason))
		if l.Timestamp != "" || l.NewLeader != "" {
			row.Append(pyjson.String(l.Timestamp))
		}
		if l.NewLeader != "" {
			row.Append(pyjson.String(string(l.NewLeader)))
		}
		v.Append(row)
	}
	return v.Compact()
}

// EncodeInitialize writes the initialize key's value once the identifier is known.
func EncodeInitialize(id events.SystemID) []byte { return []byte(id) }

// EncodeFailsafe writes the failsafe key's value: API addresses by member, sorted.
func EncodeFailsafe(apiURLs map[events.NodeName]string) []byte {
	v := object()
	for _, name := range slices.Sorted(maps.Keys(apiURLs)) {
		v.Set(string(name), pyjson.String(apiURLs[name]))
	}
	return v.Compact()
}

func withRevision(v *pyjson.Value, field string, r events.Revision) {
	if r != 0 {
		v.Set(field, pyjson.Uint(uint64(r)))
	}
}

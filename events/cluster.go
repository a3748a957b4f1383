package events

import (
	"encoding/json"
	"time"
)

// ClusterView is the decoded content of the store at one revision. Its parts are
// replaced as a whole by the next view and never changed in place, so a copy of
// the struct is a copy of the view.
type ClusterView struct {
	Revision Revision `json:"revision"`
	// Age bounds how stale the view was when it was read; negative means unknown.
	Age time.Duration `json:"age,omitempty"`
	// Initialize is the "initialize" key.
	Initialize Initialize `json:"initialize"`
	Leader     Leader     `json:"leader"`
	// Members, sorted by name.
	Members  []Member        `json:"members,omitempty"`
	Config   DynamicConfig   `json:"config"`
	Status   Status          `json:"status"`
	Sync     Sync            `json:"sync"`
	Failover FailoverRequest `json:"failover"`
	History  History         `json:"history"`
	Failsafe Failsafe        `json:"failsafe,omitzero"`
	Term     Term            `json:"term,omitzero"`
	// Move is what the config key says about a DCS migration, or nil.
	Move *StoreMove `json:"move,omitempty"`
}

// Member returns the member of that name.
func (v ClusterView) Member(name NodeName) (Member, bool) {
	for i := range v.Members {
		if v.Members[i].Name == name {
			return v.Members[i], true
		}
	}
	return Member{}, false
}

// LeaderPosition returns the last WAL position that the leader has published.
func (v ClusterView) LeaderPosition() LSN {
	m, _ := v.Member(v.Leader.Name)
	return max(m.XLogLocation, v.Status.Optime)
}

// Initialize is the "initialize" key: absent, empty (a bootstrap is under way) or
// the cluster's system identifier.
type Initialize struct {
	Version  Revision `json:"version,omitempty"` // 0: the key is absent
	SystemID SystemID `json:"system_id,omitempty"`
	// By names the bootstrapper while SystemID is empty, when Regent wrote the key.
	By NodeName `json:"by,omitempty"`
}

// Term is the "regent/term" key, which says how recent the other keys are (S29).
type Term struct {
	Version Revision `json:"version,omitempty"` // 0: the key is absent
	// Number grows whenever the leader key, the sync key or the config key has changed. Unlike a revision it is part of a
	// value, so every backup of the store brings its own back.
	Number uint64 `json:"number,omitempty"`
	// Behind is set by a member that remembered a later term than the store had. The next leader clears it.
	Behind bool `json:"behind,omitempty"`
}

// Leader is the "leader" key; an absent key or an empty value is "unlocked".
type Leader struct {
	Name    NodeName `json:"name,omitempty"`
	Lease   LeaseID  `json:"lease,omitempty"`
	Created Revision `json:"created,omitempty"`
	Version Revision `json:"version,omitempty"`
}

// Locked reports whether some member holds the leader key.
func (l Leader) Locked() bool { return l.Name != "" }

// Member is a member key. Only the fields that decisions need are decoded. Others stay in the store's value, which only
// that member rewrites.
type Member struct {
	Name    NodeName `json:"name"`
	Lease   LeaseID  `json:"lease,omitempty"`
	Site    Site     `json:"site,omitempty"`
	ConnURL string   `json:"conn_url,omitempty"`
	// ProxyURL is published and not read by members.
	ProxyURL string `json:"proxy_url,omitempty"`
	APIURL   string `json:"api_url,omitempty"`
	State    string `json:"state,omitempty"`
	Role     string `json:"role,omitempty"` // as published; master and primary mean the same
	Version  string `json:"version,omitempty"`
	// Regent is the member's Regent version; empty means that it is a Patroni.
	Regent string `json:"regent,omitempty"`
	// HandOff is the lease to which the leader key may be moved (S15). It is empty if the member doesn't support
	// hand-overs.
	HandOff      LeaseID `json:"hand_off,omitempty"`
	XLogLocation LSN     `json:"xlog_location,omitempty"`
	// ReceiveLSN and ReplayLSN are a standby's positions. The comparison of WAL in a race uses XLogLocation.
	ReceiveLSN       LSN      `json:"receive_lsn,omitempty"`
	ReplayLSN        LSN      `json:"replay_lsn,omitempty"`
	ReplicationState string   `json:"replication_state,omitempty"`
	Timeline         Timeline `json:"timeline,omitempty"`
	// CheckpointPending is set after a promotion, until the first checkpoint on the new timeline. No member may rewind
	// from it until then (checkpoint_after_promote:false).
	CheckpointPending bool `json:"checkpoint_pending,omitempty"`
	PendingRestart    bool `json:"pending_restart,omitempty"`
	// PendingReason is what that restart would change, in Patroni's form; published only.
	PendingReason json.RawMessage `json:"pending_reason,omitempty"`
	Pause         bool            `json:"pause,omitempty"`
	// ScheduledRestart is a restart to come, in Patroni's form.
	ScheduledRestart json.RawMessage `json:"scheduled_restart,omitempty"`
	// Takeover is set if the member supports takeovers before the end of a lease (S32).
	Takeover bool `json:"takeover,omitempty"`
	// TakeoverInFailsafe is set if it has applied regent.takeover_in_failsafe.
	TakeoverInFailsafe bool `json:"takeover_in_failsafe,omitempty"`
	// DataID identifies its data directory.
	DataID DataID `json:"data_id,omitempty"`
	// Impostors are the members under whose name something else streams from this primary, separated by commas.
	Impostors string `json:"impostors,omitempty"`
	// Misconfigured is set if it has the tag nofailover only because it can't apply the dynamic configuration.
	Misconfigured bool `json:"misconfigured,omitempty"`
	// ExactUnder is set while the member waits in a leader race, and XLogLocation is the exact end of its WAL. Its value is the
	// status key's version plus one. A new leader writes the status key, and so makes the value void.
	ExactUnder Revision `json:"exact_under,omitempty"`
	// LocalCommit is set if this primary's commits wait for no standby, although synchronous mode is on.
	LocalCommit bool `json:"local_commit,omitempty"`
	// LeaderCheck is set while this standby can't reach the leader. It names the current version of the sync key. A leader that is
	// alive answers by writing a new version.
	LeaderCheck Revision `json:"leader_check,omitempty"`
	// Unfit says why the member's last promotion failed; empty: it did not. Others
	// need not wait for it in a race.
	Unfit string `json:"unfit,omitempty"`
	// Orphan is a primary that this member found in a race, which accepts writes although there is no leader. Its own
	// agent may be dead, so that nothing else reports it.
	Orphan NodeName `json:"orphan,omitempty"`
	// Barred is why the member's host keeps it from leading, or empty.
	Barred string `json:"barred,omitempty"`
	// Grace is how long after a request to shut down its host kills the member, or 0 if the store knows of no such limit.
	Grace time.Duration `json:"grace,omitempty"`
	// Unfenced is why the member's primary runs without a fence deadline (WaivedPause,
	// WaivedFencingOff); empty: it has one, or needs none.
	Unfenced string `json:"unfenced,omitempty"`
	// GivenUp describes the diverged WAL that the member discarded when it rejoined. It is empty if its agent knows of
	// none.
	GivenUp string `json:"given_up,omitempty"`
	// Lost says which commits that WAL had, and what was saved of them. It is empty if they were not counted. See Loss.
	Lost string `json:"lost,omitempty"`
	// Outage is how long clients could not write when this member took over. It is 0 if it has not taken over, or doesn't
	// know yet.
	Outage time.Duration `json:"outage,omitempty"`
	// StuckSlots are the slots that retain WAL on this standby without a reader, separated by commas.
	StuckSlots string `json:"stuck_slots,omitempty"`
	// Slots are the permanent slots, as this member has them. Patroni and older releases publish none.
	Slots []SlotReport `json:"slots,omitempty"`
	// RestartDue is set if the standby is about to be restarted for its copies of logical slots.
	RestartDue bool `json:"restart_due,omitempty"`
	// PlannedStop identifies the stop that this leader is preparing or carrying out. ArchiveBypass is set by a standby that can
	// check the WAL archive in advance of such a stop. Once it has, it sets the field to the leader's PlannedStop, and the leader
	// stops waiting for it.
	PlannedStop   string `json:"planned_stop,omitempty"`
	ArchiveBypass string `json:"archive_bypass,omitempty"`
	// AwaitsArchive is set while a slow restore_command holds up its recovery.
	AwaitsArchive bool `json:"awaits_archive,omitempty"`
	// Rewinds is set while the member is being rewound, or its rewind waits for the leader's first checkpoint. The leader then runs
	// that checkpoint at full speed.
	Rewinds bool `json:"rewinds,omitempty"`
	// ApplyDelay is recovery_min_apply_delay of a delayed replica. AwaitsDelay is set if it doesn't stream because it has
	// yet to replay the WAL that it has.
	ApplyDelay  time.Duration `json:"apply_delay,omitempty"`
	AwaitsDelay bool          `json:"awaits_delay,omitempty"`
	// Archive is what the member knows of the WAL archive, and has yet to put there.
	Archive Archiving `json:"archive,omitzero"`
	// Stranded is why a replica doesn't stream, if waiting won't help. It is empty otherwise.
	Stranded string `json:"stranded,omitempty"`
	// Relay is published by a standby leader.
	Relay Relay `json:"relay,omitempty"`
	// StandbyCluster is set if the member knows this as a standby cluster. If the store loses the config key, members that
	// missed the demotion learn of it here.
	StandbyCluster bool `json:"standby_cluster,omitempty"`
	// Move is the epoch of the DCS migration whose target this member has reached, or empty.
	Move string `json:"move,omitempty"`
	Tags Tags   `json:"tags"`
}

// IsPrimary reports whether the member published that its PostgreSQL is a primary.
func (m Member) IsPrimary() bool { return m.Role == "primary" || m.Role == "master" }

// Slot is what the member says of a permanent slot, if it says anything.
func (m Member) Slot(name string) (SlotReport, bool) {
	for _, r := range m.Slots {
		if r.Name == name {
			return r, true
		}
	}
	return SlotReport{}, false
}

// Tags of a member, decoded. Raw keeps them as published, sorted by key.
type Tags struct {
	NoFailover       bool            `json:"nofailover,omitempty"`
	FailoverPriority int             `json:"failover_priority,omitempty"` // 1 unless set
	NoLoadBalance    bool            `json:"noloadbalance,omitempty"`
	CloneFrom        bool            `json:"clonefrom,omitempty"`
	NoSync           bool            `json:"nosync,omitempty"`
	SyncPriority     int             `json:"sync_priority,omitempty"` // 0: not set, which means 1
	NoStream         bool            `json:"nostream,omitempty"`
	ReplicateFrom    NodeName        `json:"replicatefrom,omitempty"`
	Raw              json.RawMessage `json:"raw,omitempty"`
}

// DynamicConfig is the "config" key: the settings every member shares.
type DynamicConfig struct {
	Version Revision `json:"version,omitempty"` // 0: the key is absent or not a mapping
	// Raw is the key's value, a JSON mapping, as stored.
	Raw json.RawMessage `json:"raw,omitempty"`
	// Broken is the version of a key that is not a mapping; 0: there is none.
	Broken Revision `json:"broken,omitempty"`
}

// Stored is the key's version, whatever its value; 0: it is absent.
func (c DynamicConfig) Stored() Revision { return max(c.Version, c.Broken) }

// FailoverRequest is the "failover" key: an operator's switchover or failover request, addressed to the leader.
type FailoverRequest struct {
	Version   Revision `json:"version,omitempty"`
	Leader    NodeName `json:"leader,omitempty"`    // set: switchover, from this leader
	Candidate NodeName `json:"candidate,omitempty"` // "member" in the key
	// ScheduledAt is the request's time as written, RFC 3339; empty: now.
	ScheduledAt string `json:"scheduled_at,omitempty"`
	// DropSlots allows a switchover to a member that lacks permanent slots.
	DropSlots bool `json:"drop_slots,omitempty"`
	// Site limits a switchover without a candidate to the members of that site. It is empty if there is a candidate.
	Site Site `json:"site,omitempty"`
}

// Pending reports whether there is a request.
func (f FailoverRequest) Pending() bool { return f.Leader != "" || f.Candidate != "" }

// History is the "history" key, Patroni's list of timeline switches.
type History struct {
	Version Revision        `json:"version,omitempty"`
	Lines   []HistoryLine   `json:"lines,omitempty"`
	Raw     json.RawMessage `json:"raw,omitempty"`
}

// HistoryLine is one switch: Timeline ended at LSN.
type HistoryLine struct {
	Timeline  Timeline `json:"timeline"`
	LSN       LSN      `json:"lsn"`
	Reason    string   `json:"reason,omitempty"`
	Timestamp string   `json:"timestamp,omitempty"`
	NewLeader NodeName `json:"new_leader,omitempty"`
}

// Timeline of the cluster: one more than the last switch's; 0 if unknown.
func (h History) Timeline() Timeline {
	if h.Version == 0 {
		return 0
	}
	if len(h.Lines) == 0 {
		return 1
	}
	return h.Lines[len(h.Lines)-1].Timeline + 1
}

// WhyNotFounded is in the error of an embedded store that has not been created yet. Members pass that error on as text.
const WhyNotFounded = "a new store needs all its members"

// TagBars reports whether the tag nofailover keeps the member from leading. A failover to it by name overrides a tag that no
// operator has set.
func (m Member) TagBars(namedInFailover bool) bool {
	return m.Tags.NoFailover && !(m.Misconfigured && namedInFailover)
}

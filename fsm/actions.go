package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
)

// Action is something to be done, as plain data: no closures, channels or
// contexts. An executor carries it out and reports exactly one outcome with the
// action's id, except for the actions marked "no outcome".
type Action interface {
	// Kind names the action's kind, as in the journal.
	Kind() string
	traits() traits
}

// Ordered is an action with its identity.
type Ordered struct {
	ID events.ActionID `json:"id"`
	// Needs is the lease without which the action must not be carried out. The executor abandons the action at Until, the
	// local lease deadline.
	Needs  events.LeaseID `json:"needs,omitempty"`
	Until  events.Instant `json:"until,omitempty"`
	Action Action         `json:"-"`
	// Upkeep is the reason for an action that a row of the upkeep table has ordered. It is zero for the others, which follow from
	// the event or from the decision's rule.
	Upkeep UpkeepReason `json:"-"`
}

// lane says which actions may run at the same time.
type lane int

const (
	// laneFree has no restriction, except that at most one action of a kind is in flight.
	laneFree lane = iota
	// lanePostgres is for operations on the server or its data directory. They run one at a time.
	lanePostgres
	// laneNoOutcome is for actions that report no outcome.
	laneNoOutcome
)

// leadership says whether an action needs the leader lock. One that does is abandoned at the local lease deadline.
type leadership int

const (
	anyMember leadership = iota
	// leaderOnly marks a write that only the leader may make.
	leaderOnly
	// makesWritable marks an action after which the server accepts writes.
	makesWritable
)

// storeUse says whether an action calls the store. Renewals don't count, because they have their own schedule.
type storeUse int

const (
	noStore storeUse = iota
	callsStore
	// maintainsKey marks a write of a shared key that is repeated for as long as the view shows the key as outdated.
	maintainsKey
)

// traits are all that the state machine knows about a kind of action. Their literals have no field names, so that the
// compiler finds a forgotten field.
type traits struct {
	lane  lane
	lease leadership
	store storeUse
}

// ---- store ----

// RefreshView reads the store linearizably; a ClusterObserved comes back beside the outcome.
type RefreshView struct{}

// GrantLease asks for a lease of this ttl.
type GrantLease struct {
	TTL time.Duration `json:"ttl"`
}

// RenewLease renews the lease. Its outcome is LeaseRenewed, RenewalFailed or LeaseLost. After Timeout it is RenewalFailed,
// and one of the other two may still follow.
type RenewLease struct {
	Lease   events.LeaseID `json:"lease"`
	Timeout time.Duration  `json:"timeout"` // of this try (S7)
}

// AcquireLeader takes the leader key in one transaction. The key must be absent, and the keys that made this member
// eligible must be unchanged (S14).
type AcquireLeader struct {
	Lease events.LeaseID  `json:"lease"`
	Sync  events.Revision `json:"sync"` // 0: sync must be absent
	// Config is the version of the config key, or 0 if it must be absent. That key says whether synchronous mode is on,
	// and whether a DCS migration has begun (ADR 0024).
	Config events.Revision `json:"config,omitempty"`
	// Failsafe is the version of the failsafe key, or 0 if it must be absent. That key names the members that may lead
	// (S12).
	Failsafe events.Revision `json:"failsafe,omitempty"`
	// Optime, unless it is 0, is written to the status key. The write removes the last leader's final LSN, which must not
	// be mistaken for the new leader's.
	Optime events.LSN `json:"optime,omitempty"`
}

// ReleaseLeader writes the status key, and then deletes the leader key if it is this member's.
type ReleaseLeader struct {
	Lease  events.LeaseID `json:"lease"`
	Optime events.LSN     `json:"optime,omitempty"` // 0: leave the status key alone
	// Version is the leader key's (S33); 0: any.
	Version events.Revision `json:"version,omitempty"`
	// Final is the final LSN, or nil if it isn't known.
	Final *events.FinalPosition `json:"final,omitempty"`
	// Forgotten is set if the store has lost the leader key and the status key. The status key is then written, unless
	// another member has led since.
	Forgotten bool `json:"forgotten,omitempty"`
}

// HandOver writes the final position and moves the leader key to another
// member's lease, in one guarded transaction (S15).
type HandOver struct {
	To      events.NodeName `json:"to"`
	ToLease events.LeaseID  `json:"to_lease"`
	Lease   events.LeaseID  `json:"lease"`
	Optime  events.LSN      `json:"optime"`
	Config  events.Revision `json:"config,omitempty"`  // as it was read, like AcquireLeader's
	Version events.Revision `json:"version,omitempty"` // the leader key's (S33); 0: any
}

// AskPosition polls a candidate's flushed position, until it reaches At or has not advanced for Timeout. Unless
// Timeline is 0, the candidate must be on that timeline. On any other it has diverged, or is still switching.
type AskPosition struct {
	Name     events.NodeName `json:"name"`
	APIURL   string          `json:"api_url"`
	At       events.LSN      `json:"at"`
	Timeline events.Timeline `json:"timeline,omitempty"`
	Timeout  time.Duration   `json:"timeout"`
}

// Met reports whether the answer comes from a standby that has all the WAL. A server that was promoted by hand may be
// further, but with WAL of its own.
func (a AskPosition) Met(p events.Peer) bool {
	standby := p.Reachable && !p.Primary
	onTimeline := a.Timeline == 0 || p.Timeline == a.Timeline
	return standby && onTimeline && p.Position >= a.At
}

// ProbePeers asks all peers in parallel. One PeerObserved follows for each, and then the outcome.
type ProbePeers struct {
	Peers   []PeerAddr    `json:"peers"`
	Timeout time.Duration `json:"timeout"`
}

// PeerAddr is where a peer's REST API answers.
type PeerAddr struct {
	Name   events.NodeName `json:"name"`
	APIURL string          `json:"api_url"`
	// Postgres is asked directly if the member's agent doesn't answer. It may be a primary that kept running without an
	// agent in maintenance mode (S11).
	Postgres *events.Upstream `json:"postgres,omitempty"`
}

// PublishMember writes this member's key under its lease.
type PublishMember struct {
	Member events.Member `json:"member"`
}

// ClaimInitialize creates the empty initialize key, if absent.
type ClaimInitialize struct{}

// ClearInitialize deletes an empty initialize key left by a dead bootstrapper (S17).
type ClearInitialize struct {
	Version events.Revision `json:"version"`
}

// WriteInitialize puts the system identifier: create-only when Version is 0, else
// if the key is still at Version.
type WriteInitialize struct {
	SystemID events.SystemID `json:"system_id"`
	Version  events.Revision `json:"version,omitempty"`
}

// WriteConfig creates the config key if it is absent, or replaces one that a backup of the store has brought back.
type WriteConfig struct {
	Version events.Revision `json:"version,omitempty"` // as it was read; 0: absent
	JSON    string          `json:"json"`
}

// WriteStatus publishes the leader's position and the slots to keep.
type WriteStatus struct {
	Optime      events.LSN        `json:"optime"`
	Slots       []events.SlotAt   `json:"slots,omitempty"`
	RetainSlots []string          `json:"retain_slots,omitempty"`
	SyncData    []events.SyncData `json:"sync_data,omitempty"`
	SlotLosses  []events.SlotLoss `json:"slot_losses,omitempty"`
	Site        events.Site       `json:"site,omitempty"`
	// Version is the one that the status key must still have; 0: any. Operators write the key too, to acknowledge a loss.
	Version events.Revision `json:"version,omitempty"`
	Lease   events.LeaseID  `json:"lease"`
}

// WriteHistory brings the history key up to the current timeline.
type WriteHistory struct {
	Timeline events.Timeline `json:"timeline"`
	Version  events.Revision `json:"version,omitempty"`
}

// ClearFailover empties the failover key, if it is still at Version.
type ClearFailover struct {
	Version events.Revision `json:"version"`
}

// RequestFailover writes a switchover or failover request to the failover key.
type RequestFailover struct {
	From events.NodeName `json:"from,omitempty"`
	To   events.NodeName `json:"to,omitempty"`
	Site events.Site     `json:"site,omitempty"`
	// At is the scheduled time in the key's format, or empty for now.
	At string `json:"at,omitempty"`
	// DropSlots allows a candidate that lacks permanent slots.
	DropSlots bool `json:"drop_slots,omitempty"`
}

// WriteSync writes the sync key, with this member as the leader, or deletes it. The transaction requires that the
// leader key is this member's and the sync key unchanged (S14).
type WriteSync struct {
	Standbys []events.NodeName  `json:"standbys,omitempty"`
	Quorum   int                `json:"quorum,omitempty"`
	Data     []events.SyncData  `json:"data,omitempty"`
	History  events.SyncHistory `json:"history,omitzero"`
	Delete   bool               `json:"delete,omitempty"`
	Version  events.Revision    `json:"version,omitempty"` // 0: sync must be absent
	Lease    events.LeaseID     `json:"lease"`
	// Term, unless it is zero, is part of the transaction. So no backup has the former key under the new term (S29).
	Term WriteTerm `json:"term,omitzero"`
}

// Key returns the content that the leader of that name writes.
func (w WriteSync) Key(leader events.NodeName) events.Sync {
	return events.Sync{Leader: leader, Standbys: w.Standbys, Quorum: w.Quorum, Data: w.Data, History: w.History}
}

// RevokeLease ends a lease of this member, and deletes its keys with it.
type RevokeLease struct {
	Lease events.LeaseID `json:"lease"`
}

// ---- PostgreSQL ----

// ObservePostgres asks for an observation now. No outcome; PostgresObserved follows.
type ObservePostgres struct{}

// Bootstrap runs initdb.
type Bootstrap struct{}

// PostBootstrap creates roles and passwords in the new cluster.
type PostBootstrap struct{}

// Clone copies the data directory from a peer. If From is empty, it restores a backup.
type Clone struct {
	From events.Upstream `json:"from"`
	// Cluster is the system identifier that a backup must have.
	Cluster events.SystemID `json:"cluster,omitempty"`
	// Replace allows the contents of the data directory to be removed first.
	Replace bool `json:"replace,omitempty"`
	// Cause is why. A finding about the data is checked again before the removal.
	Cause events.ReplaceCause `json:"cause,omitempty"`
	// Direct requires pg_basebackup, because a custom method may take the data from elsewhere.
	Direct bool `json:"direct,omitempty"`
}

// StartStandby starts PostgreSQL in recovery, following Upstream, if any.
type StartStandby struct {
	Upstream *events.Upstream `json:"upstream,omitempty"`
}

// StartPrimary starts PostgreSQL writable, armed first (S3).
type StartPrimary struct {
	// Data is the identity that the data directory must have (S36); empty: any.
	Data events.DataID `json:"data,omitempty"`
	// Reach is a position that the WAL must reach. If it doesn't, the start is refused, and the result has the real end.
	Reach events.LSN `json:"reach,omitempty"`
	Fence Fence      `json:"fence"`
}

// Stop stops PostgreSQL; done means that the whole server is down (S1).
type Stop struct {
	Mode string `json:"mode"` // fast, immediate, kill
	// Checkpoint marks a planned stop. It begins with a checkpoint, unless Prepared says that PrepareStop has run one.
	Checkpoint bool `json:"checkpoint,omitempty"`
	Prepared   bool `json:"prepared,omitempty"`
	// Restart is set if the same primary is started again at once. The stop then waits for no standby, and for the
	// archiver only until its current file is done.
	Restart bool `json:"restart,omitempty"`
	// Patience is the timeout of each shutdown mode: after that long without progress, the next harsher mode is used.
	// Limit, unless it is 0, ends a fast shutdown even if it makes progress.
	Patience time.Duration `json:"patience"`
	Limit    time.Duration `json:"limit,omitempty"`
	// Within is like Limit, but includes the steps before the fast shutdown. It comes from the host's grace period.
	Within time.Duration `json:"within,omitempty"`
	// Urgent is set for a standby that a failover is waiting for. No other fast shutdown is forced while it only waits for its archiver.
	Urgent bool `json:"urgent,omitempty"`
}

// Promote arms the keeper, and then ends recovery (S3). In synchronous mode it first sets synchronous_standby_names to
// Sync. If Sync is nil, the configured value applies.
type Promote struct {
	Fence Fence             `json:"fence"`
	Sync  *events.SyncNames `json:"sync,omitempty"`
	// Verify requires proof that even the first commit will wait as Sync says. Without that proof the action is refused, with
	// an Obstacle, and the server stays a standby.
	Verify bool `json:"verify,omitempty"`
	// Taken are the timeline switches that other members have made from this member's timeline on. The new timeline gets a
	// number that none of them uses.
	Taken []events.HistoryLine `json:"taken,omitempty"`
	// Above is the highest timeline that a member has begun or may have, if that is not this member's own. The new one is higher.
	Above events.Timeline `json:"above,omitempty"`
	// LastInArchive is only in journals of earlier releases.
	LastInArchive events.Timeline `json:"last_in_archive,omitempty"`
}

// SetSyncNames puts synchronous_standby_names in effect on the primary. Done means that
// each commit beyond the reported position waits as the names say.
type SetSyncNames struct {
	Sync events.SyncNames `json:"sync"`
}

// Follow points the running standby at another upstream by a reload. A nil Upstream detaches it. If the server
// needs a restart for that, the action is refused, and its result says so.
type Follow struct {
	Upstream *events.Upstream `json:"upstream,omitempty"`
	// Timeline is the one on which the standby's history was compared, or 0 for any. The action is refused if the server
	// is on another one by now, because its previous upstream may have been promoted. It is also refused, with a
	// Divergence, if the new upstream has a different timeline of that number.
	Timeline events.Timeline `json:"timeline,omitempty"`
	// Certain requires that afterwards no walreceiver is left and none can start (S31). A detachment without it is not worth a
	// restart, and its refusal asks for none.
	Certain bool `json:"certain,omitempty"`
}

// RestartStandby stops the standby, and starts it with another upstream, or with none. If a pending parameter change prevents the
// start, the server gets the values that it ran with.
type RestartStandby struct {
	Upstream *events.Upstream `json:"upstream,omitempty"`
}

// Judge compares the local timeline history with the upstream's (S23).
type Judge struct {
	Upstream events.Upstream `json:"upstream"`
}

// Rewind runs pg_rewind against the upstream; PostgreSQL is stopped before it.
type Rewind struct {
	Upstream events.Upstream `json:"upstream"`
	// Acknowledged is set if the diverged WAL may have acknowledged commits, although synchronous mode is on.
	Acknowledged bool `json:"acknowledged,omitempty"`
}

// Checkpoint makes the first checkpoint on a new timeline.
type Checkpoint struct{}

// ExtendFence moves the keeper's deadline. Its outcome matters only when refused.
type ExtendFence struct {
	Fence Fence `json:"fence"`
}

// Disarm removes the keeper's deadline, for a reason that held at that version of the config key (S11).
type Disarm struct {
	Reason string          `json:"reason"`
	Config events.Revision `json:"config"`
}

// Fence arms the keeper with a deadline. Config is the version of the config key that requires one. A keeper that was
// disarmed at a later version refuses the fence.
type Fence struct {
	Revision events.Revision `json:"revision"`
	Deadline events.Instant  `json:"deadline"`
	Budget   time.Duration   `json:"budget"`
	Config   events.Revision `json:"config,omitempty"`
}

// Cancel ends a running PostgreSQL operation; it reports nothing any more. No outcome.
type Cancel struct {
	ID events.ActionID `json:"id"`
	// Orderly lets the operation finish what it can't interrupt without damage. It then does report its outcome.
	Orderly bool `json:"orderly,omitempty"`
}

// ---- the agent ----

// SetTimer replaces the state machine's only timer. It has no outcome; the event of the named deadline follows.
type SetTimer struct {
	Name string         `json:"name"`
	At   events.Instant `json:"at"`
}

// Respond answers an operator's request. No outcome.
type Respond struct {
	ID   string `json:"id"`
	OK   bool   `json:"ok"`
	Text string `json:"text"`
	// Durable holds the answer back until the journal is on disk. If the journal can't be synced, the answer is no (S12).
	Durable bool `json:"durable,omitempty"`
}

// Exit ends the agent. No outcome.
type Exit struct {
	Code int    `json:"code"`
	Text string `json:"text,omitempty"`
	// Last is set if the primary was the last member to be shut down. Its data is then left without standby.signal, as
	// pg_upgrade needs it (S65).
	Last bool `json:"last,omitempty"`
}

package events

import "time"

// Event is a fact, in the past tense. The set of events is closed: only this
// package can add one, and a new one forces a decision in every phase (the
// handled/unhandled report of package fsm).
type Event interface {
	// Kind is the name under which the event is journaled.
	Kind() Kind
	sealed()
}

// Kind names a type of event.
type Kind string

// Entry is an event as the journal holds it, with its number and the time at which the agent's loop received it. At is
// used for ordering and durations, and Wall only for display and for scheduled actions.
type Entry struct {
	Seq   uint64
	At    Instant
	Wall  int64 // nanoseconds since the Unix epoch
	Event Event
}

// ActionID identifies an action: the journal sequence number of the entry that
// led to it, and its index among that step's actions.
type ActionID struct {
	Seq   uint64 `json:"seq"`
	Index int    `json:"index"`
}

// Zero reports whether the id names no action.
func (a ActionID) Zero() bool { return a == ActionID{} }

// ---- the agent itself ----

// AgentStarted is the first fact of every run. Whatever the journal remembered of
// leases and running actions is void from here on (safety rules S10, S20).
type AgentStarted struct {
	Node     NodeName `json:"node"`
	Scope    string   `json:"scope"`
	Version  string   `json:"version"`
	Boot     string   `json:"boot"` // kernel boot id; another one voids every Instant (S9)
	Settings Settings `json:"settings"`
	// Namespace is that of Kubernetes, if that is the store.
	Namespace string `json:"namespace,omitempty"`
	// Path is where the cluster has its keys in any other store.
	Path string `json:"path,omitempty"`
	// Run is unique to this run of this agent.
	Run string `json:"run,omitempty"`
	// Arrived is the epoch of the DCS migration that led to this store, as this member read it in the previous store. It
	// is empty if none is remembered.
	Arrived string `json:"arrived,omitempty"`
	// KeeperBase is the highest revision of the previous stores. It is added to the revisions that are sent to the keeper.
	KeeperBase Revision `json:"keeper_base,omitempty"`
	// Cache is patroni.dynamic.json as it was found; nil: there is no data, or the file can't be read.
	Cache *ConfigCache `json:"cache,omitempty"`
}

// Tick comes every loop_wait. It catches any change for which an event was missed.
type Tick struct{}

// TimerFired says that a deadline of the state machine has come. Some deadlines have their own events:
// PrimaryStartTimeout, LeaseLost (expired) and Tick.
type TimerFired struct {
	Name string `json:"name"`
}

// Reconsider follows every step that fired a trigger, until the machine is at rest (S22).
type Reconsider struct{}

// TimeJumped says that the agent's loop did not run for a while, because the host was frozen or suspended, or the agent
// was stopped. Nothing that was known before is relied on any more (S24).
type TimeJumped struct {
	By time.Duration `json:"by"`
}

// JournalDegraded says that the journal can't write, or can again when Why is empty.
type JournalDegraded struct {
	Why string `json:"why"`
}

// ShutdownRequested says that the agent was asked to shut down (SIGTERM, SIGINT).
type ShutdownRequested struct {
	By string `json:"by"`
}

// ByChangeover is the cause of a shutdown that stops the cluster's last state machine for a major upgrade or restore.
// The agent's process keeps running.
const ByChangeover = "an upgrade or restore"

// ---- the store ----

// ClusterObserved is a whole view of the store.
type ClusterObserved struct {
	View ClusterView `json:"view"`
	// Read is when a linearizable read was sent; zero: pushed by a watch.
	Read Instant `json:"read,omitempty"`
	// KnownHistory is how many lines are left out at the start of the view's history, because the state machine's view begins with them.
	// The journal omits History.Raw too. GET /events puts both back, unless the store has dropped those lines since.
	KnownHistory int `json:"known_history,omitempty"`
}

// DCSUnavailable says that calls to the store have begun to fail without an answer.
type DCSUnavailable struct {
	Why string `json:"why"`
}

// DCSRestored says that the store answers again.
type DCSRestored struct{}

// DCSReplaced says that a different store, or a backup of this one, has begun to answer.
type DCSReplaced struct {
	Why string `json:"why"`
}

// LeaseAcquired says that the leader key is this member's, attached to its lease.
type LeaseAcquired struct {
	ID       ActionID `json:"id"`
	Revision Revision `json:"revision"`
}

// LeaseRenewed says that the store has confirmed the lease. SentAt is from before the request was sent (S6). Keys were
// read linearizably afterwards (S8).
type LeaseRenewed struct {
	ID     ActionID      `json:"id"`
	Lease  LeaseID       `json:"lease"`
	TTL    time.Duration `json:"ttl"` // as granted
	SentAt Instant       `json:"sent_at"`
	Keys   []string      `json:"keys,omitempty"`
}

// RenewalFailed says that a renewal got no answer. The lease may still be valid: only the local deadline decides that.
type RenewalFailed struct {
	ID    ActionID `json:"id"`
	Class Class    `json:"class"`
	Why   string   `json:"why"`
}

// LossCause tells how a lease was lost.
type LossCause string

// The causes of LeaseLost.
const (
	// LossExpired means that the local lease deadline came without a confirmed renewal.
	LossExpired LossCause = "expired"
	// LossTaken means that the leader key names another member.
	LossTaken LossCause = "taken"
	// LossRefused means that the store answered that the lease is not this member's.
	LossRefused LossCause = "refused"
)

// LeaseLost says that this member may no longer act under its lease.
type LeaseLost struct {
	Cause LossCause `json:"cause"`
	Lease LeaseID   `json:"lease,omitempty"`
	By    NodeName  `json:"by,omitempty"` // the new leader, with LossTaken
	// Version is the version of the leader key that the member By has seen replaced. LossTaken ends only the leadership under that
	// version.
	Version Revision `json:"version,omitempty"`
}

// ---- PostgreSQL on this host ----

// PostgresObserved is a complete observation, which started at Began. It may not show what an operation changed after
// that.
type PostgresObserved struct {
	State PostgresState `json:"state"`
	Began Instant       `json:"began"`
}

// PostgresUp says that the server accepts connections after a start.
type PostgresUp struct {
	PID int `json:"pid"`
}

// PostgresDown says that no process of the data directory is left (S1).
type PostgresDown struct {
	PID    int  `json:"pid"`
	Code   int  `json:"code"`
	Signal int  `json:"signal,omitempty"`
	Ours   bool `json:"ours"`             // asked for by the agent or the keeper
	Fenced bool `json:"fenced,omitempty"` // the fence deadline ended it
}

// PrimaryStartTimeout says that primary_start_timeout is over, and PostgreSQL isn't up.
type PrimaryStartTimeout struct{}

// FenceBegun says that the keeper is stopping the server by itself.
type FenceBegun struct {
	Why string `json:"why"`
}

// KeeperFound says what the keeper reported when the agent connected.
type KeeperFound struct {
	PID      int     `json:"pid,omitempty"` // postmaster
	Armed    bool    `json:"armed,omitempty"`
	Deadline Instant `json:"deadline,omitempty"`
	Adopted  bool    `json:"adopted,omitempty"`
	// Waived is why a previous run of the agent left the server without a deadline (WaivedPause, WaivedFencingOff), or
	// empty.
	Waived string `json:"waived,omitempty"`
	// WaivedAt is the version of the config key at which that reason held, in the keeper's numbering.
	WaivedAt Revision `json:"waived_at,omitempty"`
}

// The reasons for a primary without a fence deadline, in the keeper's words.
const (
	WaivedPause      = "pause"
	WaivedFencingOff = "fencing_off"
)

// UnexpectedPrimary says that PostgreSQL has left recovery, although this agent did not promote it.
type UnexpectedPrimary struct {
	Timeline Timeline `json:"timeline,omitempty"`
}

// CleanShutdown says that the primary that is being stopped has written its shutdown checkpoint. No client session is
// left and none can begin, so the leader lock may be handed over (S15). Archiving and streaming may go on. The outcome
// of the stop follows.
type CleanShutdown struct {
	ID  ActionID `json:"id"` // of the stop
	End LSN      `json:"end"`
	// Checkpoint is the position after which the WAL has only checkpoints and the like, and no client's data. It is 0 if
	// that isn't known.
	Checkpoint LSN `json:"checkpoint,omitempty"`
}

// WalReceiverEnded says that the standby has stopped streaming.
type WalReceiverEnded struct {
	Upstream string `json:"upstream,omitempty"`
}

// SyncLost says that a synchronous standby has disconnected.
type SyncLost struct {
	Standby NodeName `json:"standby"`
	Mode    string   `json:"mode"` // its sync_state: sync or quorum
}

// ---- peers ----

// PeerObserved is a peer's own answer to a probe that was sent after the cause of
// the probe, never a cached one (S16).
type PeerObserved struct {
	ID   ActionID `json:"id"` // the probe
	Peer Peer     `json:"peer"`
}

// PulseChanged says that another member's agent or PostgreSQL has become reachable or unreachable, or that its
// heartbeats say something new.
type PulseChanged struct {
	Member NodeName `json:"member"`
	Pulse  Pulse    `json:"pulse"`
	// Misses is the leader that, by that member's heartbeats, it can't reach.
	Misses NodeName `json:"misses,omitempty"`
	// Refused is set if that member's heartbeats also say that the leader refuses its connections.
	Refused bool `json:"refused,omitempty"`
	// Leads is the version of the leader key, if that member's heartbeats say that it holds it.
	Leads Revision `json:"leads,omitempty"`
	// Elects is set if that member's heartbeats say that the leader key is free, and that it needs votes to take it. It is the
	// version of the sync key that the votes are for.
	Elects Revision `json:"elects,omitempty"`
}

// FailsafeAsked says that a primary which can't reach the store asks this member to promise not to lead for a while
// (S12). The answer is a Respond to ID.
type FailsafeAsked struct {
	ID   string   `json:"id"`
	From NodeName `json:"from"`
	// TTL is the length of the promise. 0 means this member's own ttl, which is what a Patroni asks for.
	TTL time.Duration `json:"ttl,omitempty"`
	// Slots are those of the primary that asks; nil: it doesn't say. The pointer keeps the event comparable.
	Slots *SlotPositions `json:"slots,omitempty"`
	// Timeline is that of a primary which may have been replaced by an early takeover, and otherwise 0.
	Timeline Timeline `json:"timeline,omitempty"`
	// Instance tells the sender from another member of its name, as the UID of a pod does. Registered is the instance that has this
	// name in the store. Each is empty if it is unknown.
	Instance   string `json:"instance,omitempty"`
	Registered string `json:"registered,omitempty"`
}

// FailsafeAnswered is what a member answered to this primary, or that it didn't.
type FailsafeAnswered struct {
	ID       ActionID `json:"id"` // of the AskFailsafe action
	Member   NodeName `json:"member"`
	Accepted bool     `json:"accepted,omitempty"`
	Why      string   `json:"why,omitempty"` // if it wasn't
	// Position is how much WAL the member has; 0: it doesn't say.
	Position LSN `json:"position,omitempty"`
}

// ---- operators ----

// SwitchoverRequested says that an operator has requested a switchover.
type SwitchoverRequested struct {
	ID   string   `json:"id"`
	From NodeName `json:"from"`
	To   NodeName `json:"to,omitempty"`
	// Site limits the choice to the members of that site. It is empty if To is set.
	Site Site `json:"site,omitempty"`
	// ScheduledAt is when, RFC 3339; empty: now.
	ScheduledAt string `json:"scheduled_at,omitempty"`
	// DropSlots allows a candidate that lacks permanent slots.
	DropSlots bool `json:"drop_slots,omitempty"`
	// By identifies the client, for display.
	By string `json:"by,omitempty"`
}

// FailoverRequested says that an operator wants the candidate to lead, whether or not the primary is alive.
type FailoverRequested struct {
	ID string   `json:"id"`
	To NodeName `json:"to"`
	// By identifies the client, for display.
	By string `json:"by,omitempty"`
}

// LeaderRequestRefused says that the REST API has refused a switchover, a failover, or the promotion or demotion of the cluster.
// With Overridden it says that an operator has overridden such a refusal. It is only for the journal.
//
// An override has no kind of its own, because an older agent can't continue a journal that has an unknown kind.
type LeaderRequestRefused struct {
	From NodeName `json:"from,omitempty"`
	To   NodeName `json:"to,omitempty"`
	Why  string   `json:"why"`
	// Command is promote-cluster or demote-cluster, or empty for a switchover or failover. Why begins with it, for older readers.
	Command string `json:"command,omitempty"`
	// Overridden is set if the request was carried out although a check was skipped or had no answer. Why says which.
	Overridden bool `json:"overridden,omitempty"`
	// By identifies the client, for display.
	By string `json:"by,omitempty"`
}

// RestartRequested says that an operator wants PostgreSQL restarted in its current role.
type RestartRequested struct {
	ID string `json:"id"`
	// Timeout of the start; 0: primary_start_timeout.
	Timeout time.Duration `json:"timeout,omitempty"`
	// Schedule makes it a restart at a later time, under conditions; nil: now.
	Schedule *RestartSchedule `json:"schedule,omitempty"`
}

// RestartSchedule is a restart at a later time. Its conditions are checked at that time: the role, the server's
// version, and whether a restart is pending.
type RestartSchedule struct {
	// At is when, as the operator wrote it (RFC 3339), Wall the same in nanoseconds
	// since the Unix epoch.
	At   string `json:"at"`
	Wall int64  `json:"wall"`
	// Role that the member must have then; empty: any.
	Role string `json:"role,omitempty"`
	// OlderThan, unless it is 0, restarts only a server of an older version. Version is the same as the operator wrote it.
	OlderThan int    `json:"older_than,omitempty"`
	Version   string `json:"version,omitempty"`
	// Pending restarts the server only if a restart is pending.
	Pending bool          `json:"pending,omitempty"`
	Timeout time.Duration `json:"timeout,omitempty"`
	// StartedAt is the server's start time when the restart was scheduled. A server that has been restarted since is not
	// restarted again.
	StartedAt string `json:"started_at,omitempty"`
}

// RemovalRequested says that an operator has declared another member gone for good.
type RemovalRequested struct {
	ID     string   `json:"id"`
	Member NodeName `json:"member"`
}

// RestartWithdrawn says that an operator has cancelled the scheduled restart.
type RestartWithdrawn struct {
	ID string `json:"id"`
}

// ReinitRequested says that an operator wants this replica reinitialized.
type ReinitRequested struct {
	ID string `json:"id"`
	// Force cancels what is under way on the server.
	Force bool `json:"force,omitempty"`
	// FromLeader requires the leader as the source of the copy.
	FromLeader bool `json:"from_leader,omitempty"`
}

// PauseChanged says that maintenance mode was turned on or off in the dynamic configuration.
type PauseChanged struct {
	Paused   bool     `json:"paused"`
	Revision Revision `json:"revision"`
}

// ConfigChanged carries the settings in effect from now on.
type ConfigChanged struct {
	Settings Settings `json:"settings"`
	// Unusable is why this member can't apply the configuration. Settings then say only whether maintenance mode is on.
	// Unread is set if not even that could be read.
	Unusable string `json:"unusable,omitempty"`
	Unread   bool   `json:"unread,omitempty"`
	// Server numbers the configuration that the agent holds ready for PostgreSQL; 0: there is no new one.
	Server int `json:"server,omitempty"`
	// Fallback is set if the Settings are complete in spite of Unusable. They replace those with which the agent was
	// started.
	Fallback bool `json:"fallback,omitempty"`
	// Source says where the settings in effect come from, unless that is the config key. Kept are those whose values are
	// malformed there, and stay as they were. Both are for explanations only.
	Source string   `json:"source,omitempty"`
	Kept   []string `json:"kept,omitempty"`
}

// ---- outcomes ----

// ActionFinished is the one outcome of an action that has no event of its own.
type ActionFinished struct {
	ID     ActionID `json:"id"`
	Action string   `json:"action"` // its kind
	Class  Class    `json:"class"`
	Why    string   `json:"why,omitempty"`
	Result Result   `json:"result"`
}

// Result carries what an action found out; which fields are set depends on its kind.
type Result struct {
	Lease    LeaseID       `json:"lease,omitempty"`
	TTL      time.Duration `json:"ttl,omitempty"`
	SentAt   Instant       `json:"sent_at,omitempty"`
	Revision Revision      `json:"revision,omitempty"`
	Timeline Timeline      `json:"timeline,omitempty"`
	EndLSN   LSN           `json:"end_lsn,omitempty"` // end of the shutdown checkpoint
	// CheckpointLSN is the position after which the WAL has only checkpoints and the like, and no client's data. It is 0
	// if that isn't known.
	CheckpointLSN LSN `json:"checkpoint_lsn,omitempty"`
	Position      LSN `json:"position,omitempty"` // what a candidate has flushed, or where SetSyncNames took effect
	// Held is for a DCS migration (ADR 0024). After a renewal, it is set if the leader key in the new store is attached to the
	// lease. After a read of the new store, it is set if the migration has ended there.
	Held bool `json:"held,omitempty"`
	// GivenUp is the diverged WAL that this operation discarded.
	GivenUp    *GivenUp       `json:"given_up,omitempty"`
	Divergence *Divergence    `json:"divergence,omitempty"`
	Postgres   *PostgresState `json:"postgres,omitempty"` // observed when the action ended
	// Backlog is set if the operation did not begin, because unarchived WAL could be neither saved nor archived.
	Backlog bool `json:"backlog,omitempty"`
	// Method is the replica method that has made a copy.
	Method string `json:"method,omitempty"`
	// Obstacle is set if a rewind or a standby's start failed, and nothing shows that the data is the cause (S45).
	Obstacle bool `json:"obstacle,omitempty"`
	// Stalled is set if a standby was stopped because it got no WAL to become consistent. Gone is set if its upstream has
	// removed that WAL.
	Stalled bool `json:"stalled,omitempty"`
	Gone    bool `json:"gone,omitempty"`
	// Upstream is what a standby was to follow, or nil if it was to be detached. NeedsRestart is set if only a restart can do that.
	Upstream     *Upstream `json:"upstream,omitempty"`
	NeedsRestart bool      `json:"needs_restart,omitempty"`
	// Reloaded is set if PostgreSQL was told to reload its configuration.
	Reloaded bool `json:"reloaded,omitempty"`
	// Keeper has the keeper's revisions, if it refused a deadline.
	Keeper *KeeperMarks `json:"keeper,omitempty"`
	// Choices are only for the journal. The state machine does not read them.
	Choices *Choices `json:"choices,omitempty"`
	// Arrival is set if the target of a DCS migration is settled.
	Arrival *Arrival `json:"arrival,omitempty"`
}

// KeeperMarks are the latest revisions that a keeper has seen. It refuses older ones.
type KeeperMarks struct {
	Leader Revision `json:"leader,omitempty"` // of the latest leadership
	// Armed is set if it has a deadline. Config is the version of the config key at which it was armed, and Waived that at
	// which it was disarmed. Each is 0 if there is none.
	Armed  bool     `json:"armed,omitempty"`
	Config Revision `json:"config,omitempty"`
	Waived Revision `json:"waived,omitempty"`
}

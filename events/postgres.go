package events

import (
	"encoding/json"
	"strings"
	"time"
)

// PostgresState is one complete observation of the PostgreSQL on this host. Each one replaces the last, so a lost or
// duplicate observation does no harm.
type PostgresState struct {
	// Data says what the data directory holds.
	Data DataDir `json:"data"`
	// Running is set if any process of the data directory is alive (safety rule S1).
	Running bool `json:"running"`
	// PID of the postmaster, 0 if none.
	PID int `json:"pid,omitempty"`
	// Adopted is set if the keeper guards this server, but has not started it (S5).
	Adopted bool `json:"adopted,omitempty"`
	// Ended says how the keeper's last server ended. It is nil while a server runs, and if none has ended under this keeper. The
	// event PostgresDown says the same, but an observation may arrive first.
	Ended *PostgresDown `json:"ended,omitempty"`
	// Ready is set if the server answered the monitoring query. One that is Running and not Ready is starting, stopping,
	// hung, or out of connections. Why says which, if that is known.
	Ready bool   `json:"ready"`
	Why   string `json:"why,omitempty"`
	// Refused is set if it isn't Ready because it refuses the agent, for example for a wrong password. It may be serving
	// all other clients.
	Refused bool `json:"refused,omitempty"`
	// LoginFails is why the agent can open no new session, although the server is Ready on the one that it has. Most
	// operations need a new one.
	LoginFails string `json:"login_fails,omitempty"`
	// Blocked is set, together with Refused, if a lock or a fault of the agent's database holds up the agent, and the server
	// works.
	Blocked bool `json:"blocked,omitempty"`
	// Hung is set if it isn't Ready because it did not answer in time, or is starting or stopping. Other failures may be
	// the agent's own.
	Hung bool `json:"hung,omitempty"`
	// Stopping is set if it isn't Ready because its shutdown has begun.
	Stopping bool `json:"stopping,omitempty"`
	// Advancing is set if it isn't Ready because it is starting or in crash recovery, and that makes progress.
	Advancing bool `json:"advancing,omitempty"`
	// AwaitsWAL is set if a standby isn't Ready because it needs more WAL, and has had none for some seconds.
	AwaitsWAL bool `json:"awaits_wal,omitempty"`
	// InRecovery is set for a standby. It is valid only with Ready.
	InRecovery bool `json:"in_recovery,omitempty"`
	// Position is a primary's flushed WAL position.
	Position LSN `json:"position,omitempty"`
	// Received is what the standby flushed, Replayed what it replayed.
	Received LSN `json:"received,omitempty"`
	Replayed LSN `json:"replayed,omitempty"`
	// UpstreamEnd is where the WAL of the upstream ends, according to its last message to the walreceiver.
	UpstreamEnd LSN `json:"upstream_end,omitempty"`
	// ReplayPaused and ReplayedAt (of the last replayed transaction) feed the REST API.
	ReplayPaused bool `json:"replay_paused,omitempty"`
	// Replaying is set until the standby has reached the end of the WAL that it had at its start. Its WAL continues beyond
	// Replayed.
	Replaying  bool   `json:"replaying,omitempty"`
	ReplayedAt string `json:"replayed_at,omitempty"`
	// ReplayBlockedBy names the session that the standby's replay waits for; empty: none.
	ReplayBlockedBy string `json:"replay_blocked_by,omitempty"`
	// ReplayDelayed is set while replay waits for recovery_min_apply_delay.
	ReplayDelayed bool `json:"replay_delayed,omitempty"`
	// Parent is the timeline from which a detached standby's own has forked, at ForkedAt. It is 0 if that isn't known.
	Parent   Timeline `json:"parent,omitempty"`
	ForkedAt LSN      `json:"forked_at,omitempty"`
	// AtShutdown is set if the last record that a detached standby has received is a primary's shutdown checkpoint.
	AtShutdown bool `json:"at_shutdown,omitempty"`
	// Checkpointer is the PID of a primary's checkpointer. It changes with each crash recovery, and the postmaster's does not.
	Checkpointer int `json:"checkpointer,omitempty"`
	// PinnedTo is the timeline that the standby stays on until it is restarted; 0: it follows the latest.
	PinnedTo Timeline `json:"pinned_to,omitempty"`
	// SlotTimeout is idle_replication_slot_timeout (since 18); 0: slots may be idle for ever.
	SlotTimeout time.Duration `json:"slot_timeout,omitempty"`
	// WALFree is the free space for WAL in bytes, and at least 1. It is 0 if it isn't known, or no setting needs it.
	WALFree uint64 `json:"wal_free,omitempty"`
	// ApplyDelay is recovery_min_apply_delay of a standby.
	ApplyDelay time.Duration `json:"apply_delay,omitempty"`
	// Outgrown names the parameters that were raised on the primary, and are now too low on this standby. It replays nothing, and
	// can't be promoted, until it is restarted. The field is empty if there are none.
	Outgrown string `json:"outgrown,omitempty"`
	// Timeline is a primary's current timeline, or the one that a standby receives or replays.
	Timeline Timeline `json:"timeline,omitempty"`
	// Upstream is host:port of the walreceiver's connection. Streaming is set if its status is "streaming".
	Upstream  string `json:"upstream,omitempty"`
	Streaming bool   `json:"streaming,omitempty"`
	// ConfiguredUpstream is host:port of the primary_conninfo in effect.
	ConfiguredUpstream string `json:"configured_upstream,omitempty"`
	// CheckpointTimeline of the control file: smaller than Timeline right after a
	// promotion, until the first checkpoint.
	CheckpointTimeline Timeline `json:"checkpoint_timeline,omitempty"`
	ServerVersion      int      `json:"server_version,omitempty"`
	// Port is the port on which it listens. A changed port takes effect only at the next restart.
	Port int `json:"port,omitempty"`
	// StartedAt is the postmaster's start time as PostgreSQL prints it.
	StartedAt string `json:"started_at,omitempty"`
	// SyncNames is a primary's current synchronous_standby_names. SyncHeld is set if synchronous mode has set that, and
	// not the configuration.
	SyncNames string `json:"sync_names,omitempty"`
	SyncHeld  bool   `json:"sync_held,omitempty"`
	// RemoteApply is set if commits wait until synchronous standbys have replayed them (synchronous_commit).
	RemoteApply bool `json:"remote_apply,omitempty"`
	// LocalCommit is set if commits wait for no standby, because synchronous_commit is local or off.
	LocalCommit bool `json:"local_commit,omitempty"`
	// Watched is only in stored journals. Nothing sets or reads it.
	Watched bool `json:"watched,omitempty"`
	// Standbys connected to this server.
	Standbys       []StandbyState `json:"standbys,omitempty"`
	Slots          []SlotState    `json:"slots,omitempty"`
	PendingRestart bool           `json:"pending_restart,omitempty"`
	// PendingReason is what the restart would change, in Patroni's form.
	PendingReason json.RawMessage `json:"pending_reason,omitempty"`
	// SlotCopies are the logical slots that this standby has fetched, and gets with its next start.
	SlotCopies []string `json:"slot_copies,omitempty"`
	// SyncsSlots is set if sync_replication_slots is on (since 17).
	SyncsSlots bool `json:"syncs_slots,omitempty"`
	// Archive is the state of WAL archiving on this member, whether or not the server runs.
	Archive Archiving `json:"archive,omitzero"`
	// ArchiveCall is the slow run of restore_command that recovery waits for, if there is one.
	ArchiveCall ArchiveCall `json:"archive_call,omitzero"`
	// CanBypassArchive is set if this member has a restore_command whose calls the agent can limit by an ArchiveRule. That holds for
	// a standby, whether or not it runs, and never for a running primary. BypassesArchive is set while such a rule is installed.
	CanBypassArchive bool `json:"can_bypass_archive,omitempty"`
	BypassesArchive  bool `json:"bypasses_archive,omitempty"`
	// ClientBackends counts the client sessions, without the two that the agent keeps. It may be five seconds old.
	ClientBackends int `json:"client_backends,omitempty"`
	// Hidden is set, to an explanation, if the server's directory was mounted over or replaced. Data then describes the other one.
	Hidden string `json:"hidden,omitempty"`
	// Watchdog is why the kernel's watchdog doesn't work although watchdog.mode requires it. The keeper would then refuse
	// to make this server the primary. It is empty if no such problem is known.
	Watchdog string `json:"watchdog,omitempty"`
}

// DataDir is what the control file and the signal files say, server up or not.
type DataDir struct {
	// Content is "empty", "cluster" (a readable control file) or "broken".
	Content  string   `json:"content"`
	Problem  string   `json:"problem,omitempty"`
	SystemID SystemID `json:"system_id,omitempty"`
	// ID is empty until a server has run on this data, also after a restore, a copy or a rewind.
	ID DataID `json:"id,omitempty"`
	// CacheSum is the hash of the patroni.dynamic.json that this run of the agent last wrote into this data; empty: it wrote none.
	CacheSum string `json:"cache_sum,omitempty"`
	// Standby is set if standby.signal or recovery.signal exists. The keeper also leaves a standby.signal when a primary has
	// stopped. That one counts only after a server has run with it.
	Standby bool `json:"standby,omitempty"`
	// Recovering is set if the server is to recover a restored backup, and then end recovery by itself.
	Recovering bool `json:"recovering,omitempty"`
	// Upstream is HOST:PORT of the primary_conninfo in the files of a standby; it counts when that is started.
	Upstream string `json:"upstream,omitempty"`
	// Restored is set if the directory holds a backup that no server has recovered yet.
	Restored bool `json:"restored,omitempty"`
	// ControlState is pg_controldata's "Database cluster state" ("in production", "shut down", …).
	ControlState       string   `json:"control_state,omitempty"`
	CheckpointLSN      LSN      `json:"checkpoint_lsn,omitempty"`
	CheckpointTimeline Timeline `json:"checkpoint_timeline,omitempty"`
	MinRecoveryLSN     LSN      `json:"min_recovery_lsn,omitempty"`
	MinRecoveryTL      Timeline `json:"min_recovery_tl,omitempty"`
	// RedoLSN is where the last checkpoint began: pages changed since may still be dirty.
	RedoLSN LSN `json:"redo_lsn,omitempty"`
	// ShutdownAt is the time of the last checkpoint in Unix seconds, if that was a shutdown checkpoint.
	ShutdownAt int64 `json:"shutdown_at,omitempty"`
	// SegmentBytes is the size of a WAL segment, or 0 if it isn't known.
	SegmentBytes int `json:"segment_bytes,omitempty"`
	// CanRewind is set if wal_log_hints or data checksums are on.
	CanRewind bool `json:"can_rewind,omitempty"`
	// GivenUp is the diverged WAL that the last rewind or reinitialization discarded, if the agent has seen one.
	GivenUp *GivenUp `json:"given_up,omitempty"`
}

// End returns a position that the WAL is certain to reach, and its timeline. There may be more WAL after it, unless the
// server was shut down cleanly.
func (d DataDir) End() (LSN, Timeline) {
	if d.MinRecoveryLSN > d.CheckpointLSN {
		return d.MinRecoveryLSN, max(d.MinRecoveryTL, d.CheckpointTimeline)
	}
	return d.CheckpointLSN, d.CheckpointTimeline
}

// WasPrimary reports whether the control file was last written by a server that was
// not in archive recovery.
func (d DataDir) WasPrimary() bool {
	return d.Content == DataCluster && !strings.Contains(d.ControlState, "archive recovery") &&
		d.ControlState != "shut down in recovery"
}

// The values of DataDir.Content.
const (
	DataEmpty   = "empty"
	DataCluster = "cluster"
	DataBroken  = "broken"
)

// StandbyState is a row of pg_stat_replication.
type StandbyState struct {
	User         string   `json:"user,omitempty"`
	Name         NodeName `json:"name"`
	Addr         string   `json:"addr,omitempty"`
	State        string   `json:"state"`
	Flushed      LSN      `json:"flushed,omitempty"`
	Replayed     LSN      `json:"replayed,omitempty"`
	SyncState    string   `json:"sync_state,omitempty"`
	SyncPriority int      `json:"sync_priority,omitempty"`
}

// Verdict is the result of comparing this data directory's timeline history with an upstream's (S23).
type Verdict string

// The verdicts.
const (
	// VerdictFollow means that the local history is a prefix of the upstream's, so the standby can stream.
	VerdictFollow Verdict = "follow"
	// VerdictRewind means that there is local WAL which the upstream's history doesn't have.
	VerdictRewind Verdict = "rewind"
	// VerdictClone means that the histories have diverged, and pg_rewind can't work here.
	VerdictClone Verdict = "clone"
	// VerdictWait means that no comparison is possible yet. The upstream is still in recovery, or has not had its first
	// checkpoint on the new timeline.
	VerdictWait Verdict = "wait"
)

// Divergence is a verdict with the facts behind it.
type Divergence struct {
	Verdict          Verdict  `json:"verdict"`
	Why              string   `json:"why"`
	LocalTimeline    Timeline `json:"local_timeline,omitempty"`
	LocalLSN         LSN      `json:"local_lsn,omitempty"`
	UpstreamTimeline Timeline `json:"upstream_timeline,omitempty"`
	ForkLSN          LSN      `json:"fork_lsn,omitempty"`
	// UpstreamRecovering is set if the upstream is a standby.
	UpstreamRecovering bool `json:"upstream_recovering,omitempty"`
	// Gone is set if the upstream has removed the WAL that is needed next. Only an archive may still have it.
	Gone bool `json:"gone,omitempty"`
	// Unreplayed is set if a delayed replica has received the WAL beyond the fork, but not replayed it. Its rewind only
	// removes that WAL, and needs no pg_rewind. The same holds for an abandoned timeline of which only pg_wal has files.
	Unreplayed bool `json:"unreplayed,omitempty"`
	// ForkUnsure is set if both sides wrote a timeline of the same number, so ForkLSN may not be where their WAL parts.
	ForkUnsure bool `json:"fork_unsure,omitempty"`
	// Behind is set if the local WAL is known to end before ForkLSN. The data is then not that of the server which wrote the WAL up
	// to the fork.
	Behind bool `json:"behind,omitempty"`
	// NoCopy is why the data can't be replaced now, although this result and the settings would allow that.
	NoCopy string `json:"no_copy,omitempty"`
}

// ReplaceCause is why a member's data is replaced by a new copy.
type ReplaceCause string

// The first two causes are an operator's request. The others are findings, which are checked again before the deletion.
const (
	ReplaceRequested ReplaceCause = ""
	// ReplaceOtherCluster is a request that was made although the data belongs to another cluster.
	ReplaceOtherCluster ReplaceCause = "other-cluster"
	ReplaceDiverged     ReplaceCause = "diverged"
	ReplaceWALRemoved   ReplaceCause = "wal-removed"
	// ReplaceRewound means that the result of pg_rewind does not start.
	ReplaceRewound ReplaceCause = "rewound"
)

// WhyNoRestart begins the answer to a request for a restart that was not attempted.
const WhyNoRestart = "PostgreSQL can't be restarted"

// WhyOutOfConnections begins PostgresState.Why if max_connections keeps the agent out. Journals store it.
const WhyOutOfConnections = "out of connections"

// OutOfConnections reports whether the server isn't Ready because max_connections is used up.
func (p PostgresState) OutOfConnections() bool { return strings.HasPrefix(p.Why, WhyOutOfConnections) }

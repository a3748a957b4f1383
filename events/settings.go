package events

import "time"

// Settings are everything configurable that a decision reads: the dynamic
// configuration with Patroni's defaults filled in, and this member's own part.
type Settings struct {
	TTL                 time.Duration `json:"ttl"`
	LoopWait            time.Duration `json:"loop_wait"`
	RetryTimeout        time.Duration `json:"retry_timeout"`
	PrimaryStartTimeout time.Duration `json:"primary_start_timeout"`
	// PrimaryStopTimeout, if it isn't 0, bounds each step of a primary's stop, even one that makes progress: fast, immediate.
	PrimaryStopTimeout   time.Duration `json:"primary_stop_timeout,omitempty"`
	MaximumLagOnFailover int64         `json:"maximum_lag_on_failover"` // bytes
	CheckTimeline        bool          `json:"check_timeline,omitempty"`
	// Sync is set in synchronous mode. SyncStrict blocks commits while there is no synchronous standby.
	Sync       bool `json:"sync,omitempty"`
	SyncStrict bool `json:"sync_strict,omitempty"`
	// SyncCount is how many standbys a commit waits for, and 0 means 1. With SyncQuorum, any of the streaming standbys
	// will do.
	SyncCount  int  `json:"sync_count,omitempty"`
	SyncQuorum bool `json:"sync_quorum,omitempty"`
	// Site is this member's. CrossSite says from which sites the synchronous standbys are chosen.
	Site      Site      `json:"site,omitempty"`
	CrossSite CrossSite `json:"cross_site,omitempty"`
	// SiteCascade lets the standbys of a remote site stream from one member there, unless they are synchronous.
	SiteCascade bool `json:"site_cascade,omitempty"`
	// TakeoverAfter is how long a leader may be unreachable in synchronous mode before a standby takes over. With 0,
	// standbys wait until its lease ends.
	TakeoverAfter time.Duration `json:"takeover_after,omitempty"`
	// RaceBackoff is how long a standby stays out of a race while WAL still comes.
	RaceBackoff time.Duration `json:"race_backoff,omitempty"`
	// Failsafe lets a primary keep running without the store, as long as all members promise not to lead (S12).
	Failsafe bool `json:"failsafe,omitempty"`
	// TakeoverInFailsafe allows early takeovers in failsafe mode too.
	TakeoverInFailsafe bool `json:"takeover_in_failsafe,omitempty"`
	// MaximumLagOnSync is how many bytes a standby may be behind the best one, and still be chosen as a synchronous
	// standby. 0 or less means no limit.
	MaximumLagOnSync    int64         `json:"maximum_lag_on_sync,omitempty"`
	MaxTimelinesHistory int           `json:"max_timelines_history,omitempty"`
	MemberSlotsTTL      time.Duration `json:"member_slots_ttl,omitempty"`
	// Slots outlive a failover.
	Slots []PermanentSlot `json:"slots,omitempty"`
	// LimitMemberSlots gives up the slot of a member that does not stream, before its WAL fills the disk.
	LimitMemberSlots bool `json:"limit_member_slots,omitempty"`
	// HoldConsumers is manage_synchronized_standby_slots: logical decoding waits for the synchronous standbys.
	HoldConsumers bool `json:"hold_consumers,omitempty"`
	// IgnoreSlots are never dropped.
	IgnoreSlots []SlotMatch `json:"ignore_slots,omitempty"`
	Pause       bool        `json:"pause,omitempty"`
	// HasTarget is set if regent.dcs_target names another store than the one in use.
	HasTarget bool `json:"has_target,omitempty"`
	// FencingOff is set if the keeper does not stop a primary whose agent is gone.
	FencingOff bool `json:"fencing_off,omitempty"`
	// ConfigVersion is the version of the config key that these were made from; 0:
	// the local file's.
	ConfigVersion Revision `json:"config_version,omitempty"`
	UseSlots      bool     `json:"use_slots,omitempty"`
	UsePgRewind   bool     `json:"use_pg_rewind,omitempty"`
	// RemoveDataDir allows a reinitialization when pg_rewind can't work (remove_data_directory_on_rewind_failure or
	// …_on_diverged_timelines).
	RemoveDataDir bool `json:"remove_data_dir,omitempty"`
	// ReinitIfWALRemoved allows it only for data that has not diverged, and whose next WAL the leader has removed.
	ReinitIfWALRemoved bool `json:"reinit_if_wal_removed,omitempty"`
	// StopWait is how long a step of a planned stop may go without progress.
	StopWait time.Duration `json:"stop_wait"`
	// StallTimeout is how long a server that runs may be unable to work; 0: it isn't checked.
	StallTimeout time.Duration `json:"stall_timeout,omitempty"`
	// Restores is set if a replica method is configured that needs no member to copy from.
	Restores bool `json:"restores,omitempty"`
	// Standby is nil in a cluster that has a primary of its own.
	Standby *StandbyCluster `json:"standby,omitempty"`
	// StandbyData is set if PostgreSQL's files were written for a standby cluster. It is read only at the agent's start.
	StandbyData bool `json:"standby_data,omitempty"`
	// Archive is set if a standby here has a restore_command.
	Archive bool `json:"archive,omitempty"`
	// MayBootstrap is set if the member's file has a bootstrap section.
	MayBootstrap bool `json:"may_bootstrap,omitempty"`
	Tags         Tags `json:"tags"`
	// ConnURL is what others connect to; it carries no credentials. Port is where PostgreSQL is to listen.
	ConnURL string `json:"conn_url,omitempty"`
	Port    int    `json:"port,omitempty"`
	APIURL  string `json:"api_url,omitempty"`
	// ProxyURL leads to the pooler beside the server; empty: there is none.
	ProxyURL string `json:"proxy_url,omitempty"`
	// ByRole is set if PostgreSQL's configuration depends on its role.
	ByRole bool `json:"by_role,omitempty"`
	// Callbacks are the names of those that the configuration has a script for.
	Callbacks []string `json:"callbacks,omitempty"`
	// BootstrapConfig is the JSON that the bootstrapper writes to /config.
	BootstrapConfig string `json:"bootstrap_config,omitempty"`
}

// MarginPermille is the part of a lease that the leader does not rely on. Clock rates may differ by less than this. The
// 3 % cover a drift of 1 %; see the property test in dcs/embedded/kv.
const MarginPermille = 30

// Belief returns how long after SentAt a member may act under a lease with that ttl. That gives the local lease
// deadline.
func Belief(ttl time.Duration) time.Duration {
	return ttl - ttl*MarginPermille/1000
}

// StopBudget returns B of the safety rules: how long before the local lease deadline the stop of the server begins. It
// is between 400 ms and 3 s.
func StopBudget(ttl time.Duration) time.Duration {
	return min(max(400*time.Millisecond, ttl/10), 3*time.Second)
}

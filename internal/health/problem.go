package health

import (
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
)

// Problem is one thing that is wrong, or that could not be found out.
type Problem struct {
	Code     Code     `json:"code"`
	Severity Severity `json:"severity"`
	// Member is empty for a problem of the whole cluster.
	Member events.NodeName `json:"member,omitempty"`
	// Subject is the slot, store server or certificate that the problem is about, if its code can apply to several.
	Subject string `json:"subject,omitempty"`
	// Title and Remedy are sentences. Cause may be empty.
	Title  string `json:"title"`
	Cause  string `json:"cause,omitempty"`
	Remedy string `json:"remedy"`
}

// Severity is how bad a problem is.
type Severity int

// The severities.
const (
	// OK is the severity of a cluster without problems.
	OK Severity = iota
	// Note is worth knowing, but no reason to act now.
	Note
	// Warning means that the problem will matter in the next failure, or that something could not be checked.
	Warning
	// Critical means that clients can't write, or may not be able to, or that data is lost or not being archived.
	Critical
)

var severityNames = []string{"ok", "note", "warning", "critical"}

func (s Severity) String() string { return severityNames[s] }

// MarshalText gives the severity's name.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText reads that name.
func (s *Severity) UnmarshalText(text []byte) error {
	i := slices.Index(severityNames, string(text))
	if i < 0 {
		return fmt.Errorf("unknown severity %q", text)
	}
	*s = Severity(i)
	return nil
}

// Code names a kind of problem. Alerts and scripts match on it, so it never changes. Each has a section in docs/reference/problems.md.
type Code string

// The codes of the cluster as a whole.
const (
	NoPrimary         Code = "no-primary"
	LeaderUnreachable Code = "leader-unreachable"
	TwoPrimaries      Code = "two-primaries"
	OrphanedPrimary   Code = "orphaned-primary"
	StoreUnreachable  Code = "store-unreachable"
	StoreSlow         Code = "store-slow"
	StoreDegraded     Code = "store-degraded"
	CommitsBlocked    Code = "commits-blocked"
	NoSuccessor       Code = "no-successor"
	NotSynchronous    Code = "not-synchronous"
	MaintenanceMode   Code = "maintenance-mode"
	Suspended         Code = "suspended"
	SlotLostChanges   Code = "slot-lost-changes"
	// PlannedChange is the code of a group only.
	PlannedChange Code = "planned-change"
)

// The codes of a primary that runs out of IDs.
const (
	XIDWraparound       Code = "xid-wraparound"
	MultixactWraparound Code = "multixact-wraparound"
)

// The codes of a member's sessions.
const (
	LockQueue            Code = "lock-queue"
	OldTransaction       Code = "old-transaction"
	ConnectionsNearLimit Code = "connections-near-limit"
)

// The codes of a cluster that expects backups.
const (
	BackupFailed  Code = "backup-failed"
	BackupOverdue Code = "backup-overdue"
	BackupMissing Code = "backup-missing"
	BackupUnknown Code = "backup-unknown"
	ArchiveShared Code = "archive-shared"

	VerificationFailed  Code = "verification-failed"
	VerificationOverdue Code = "verification-overdue"
	DataDamaged         Code = "data-damaged"
)

// The codes of a cluster with sites.
const (
	SiteStoreMajority Code = "site-store-majority"
	SiteStoreUnknown  Code = "site-store-unknown"
	SiteCommitsLocal  Code = "site-commits-local"
	SiteCommitsWait   Code = "site-commits-wait"
	SiteNoSuccessor   Code = "site-no-successor"
	SiteNoStandby     Code = "site-no-standby"
	SiteMissing       Code = "site-missing"
	CrossSiteIgnored  Code = "cross-site-ignored"
)

// The codes of one member.
const (
	MemberUnreachable Code = "member-unreachable"
	TLSFailed         Code = "tls-failed"
	MemberNotReady    Code = "member-not-ready"
	DataUnusable      Code = "data-unusable"
	DiskFull          Code = "disk-full"
	DataHidden        Code = "data-hidden"
	DiskReadOnly      Code = "disk-read-only"
	PostgresStalled   Code = "postgres-stalled"
	OutOfConnections  Code = "out-of-connections"
	AgentLoginRefused Code = "agent-login-refused"
	AgentBlocked      Code = "agent-blocked"
	OperationFailing  Code = "operation-failing"
	PromotionSlow     Code = "promotion-slow"
	ConfigInvalid     Code = "config-invalid"
	ParameterRejected Code = "parameter-rejected"
	NotStreaming      Code = "not-streaming"
	ReplayPaused      Code = "replay-paused"
	ReplayBlocked     Code = "replay-blocked"
	ReplayDelayed     Code = "replay-delayed"
	Lagging           Code = "lagging"
	WatchdogBroken    Code = "watchdog-broken"
	FencingOff        Code = "fencing-off"
	JournalFailing    Code = "journal-failing"
	ArchiveFailing    Code = "archive-failing"
	ArchiveBacklog    Code = "archive-backlog"
	ArchiveGap        Code = "archive-gap"
	SlotWouldBeLost   Code = "slot-would-be-lost"
	SlotUnread        Code = "slot-unread"
	SlotRetainsWAL    Code = "slot-retains-wal"
	WALLost           Code = "wal-lost"
	RestartPending    Code = "restart-pending"
	PlanOutdated      Code = "plan-outdated"

	WALSendersExhausted   Code = "wal-senders-exhausted"
	SlotsExhausted        Code = "slots-exhausted"
	StandbyClusterIgnored Code = "standby-cluster-ignored"
)

// The codes of PgBouncers that Regent manages.
const (
	PoolerMissing Code = "pooler-missing"
	PoolerFailing Code = "pooler-failing"
)

// The codes of an open import.
const (
	ImportStalled Code = "import-stalled"
	ImportLagging Code = "import-lagging"
)

// The codes of certificates.
const (
	CertificateExpiring Code = "certificate-expiring"
	CertificateExpired  Code = "certificate-expired"
)

// The codes of a readiness check.
const (
	// LoginRefused means that a login between members, needed after a failover, would fail.
	LoginRefused Code = "login-refused"
	// WouldNotStart means that PostgreSQL would not start with its current files, for example because of a missing
	// library.
	WouldNotStart Code = "would-not-start"
	// LibraryMissing means that a library that the databases or logical slots use is not installed here.
	LibraryMissing Code = "library-missing"
	// ScriptUnusable means that a callback or replica method can't be run.
	ScriptUnusable Code = "script-unusable"
	// PromotionBlocked means that pre_promote can't be run, so this member would not be promoted.
	PromotionBlocked Code = "promotion-blocked"
	// ArchiveUnusable means that this member could not write to the WAL archive, or read from it.
	ArchiveUnusable Code = "archive-unusable"
	// SettingOverridden means that ALTER SYSTEM overrides a setting of the configuration.
	SettingOverridden Code = "setting-overridden"
	// ReadOnlyDefault means that default_transaction_read_only is on for the whole server.
	ReadOnlyDefault Code = "read-only-default"
	// NotChecked means that a part of the check could not be made.
	NotChecked Code = "not-checked"
)

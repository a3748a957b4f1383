package events

// Ages says how far a server is from the wraparound of its transaction IDs and multixact IDs. No decision reads it: all
// members have the same IDs, so a failover would not help.
type Ages struct {
	// Version is server_version_num.
	Version    int `json:"version"`
	XIDs       Age `json:"xids"`
	Multixacts Age `json:"multixacts"`
	// MaxSenders and MaxSlots are max_wal_senders and max_replication_slots, which the same query reads.
	MaxSenders int `json:"max_senders,omitempty"`
	MaxSlots   int `json:"max_slots,omitempty"`
	// Holders has the oldest of each kind.
	Holders []VacuumHolder `json:"holders,omitempty"`
}

// Age is that of the oldest unfrozen ID of all databases. FreezeAt is the age at which autovacuum must freeze a table.
type Age struct {
	Age      int64 `json:"age"`
	FreezeAt int64 `json:"freeze_at"`
	// Database has that ID. An agent publishes the name only while the age is a problem.
	Database string `json:"database,omitempty"`
	// Closed is set if that database allows no connections, as template0.
	Closed bool `json:"closed,omitempty"`
}

// VacuumHolder keeps vacuum from freezing the rows of the last Age transactions.
type VacuumHolder struct {
	Kind HolderKind `json:"kind"`
	// Name is that of a slot or a standby, a process ID, or the transaction ID of a prepared transaction.
	Name string `json:"name"`
	Age  int64  `json:"age"`
	// Seconds is how long a transaction has been open or prepared.
	Seconds int64 `json:"seconds,omitempty"`
}

// HolderKind is a kind of VacuumHolder.
type HolderKind string

// The kinds of holders.
const (
	HeldByPrepared    HolderKind = "prepared"
	HeldByTransaction HolderKind = "transaction"
	// HeldBySlot is a logical slot, or a physical one that is not in use.
	HeldBySlot HolderKind = "slot"
	// HeldByFeedback is a connected standby's hot_standby_feedback.
	HeldByFeedback HolderKind = "feedback"
	// HeldBySnapshot is a session that only reads.
	HeldBySnapshot HolderKind = "snapshot"
)

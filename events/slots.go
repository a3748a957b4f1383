package events

// The types of slots.
const (
	SlotPhysical = "physical"
	SlotLogical  = "logical"
)

// SlotState is a replication slot.
type SlotState struct {
	Name       string `json:"name"`
	Type       string `json:"type"`
	Active     bool   `json:"active,omitempty"`
	RestartLSN LSN    `json:"restart_lsn,omitempty"`
	// Lost is set if the server has invalidated the slot, and its WAL is gone.
	Lost bool `json:"lost,omitempty"`
	// Database and Plugin of a logical slot.
	Database string `json:"database,omitempty"`
	Plugin   string `json:"plugin,omitempty"`
	// Synced is set if PostgreSQL synchronizes it with the primary's slot of that name (since 17).
	Synced bool `json:"synced,omitempty"`
	// Failover is set if standbys that synchronize slots should have it (since 17).
	Failover bool `json:"failover,omitempty"`
	// TwoPhase is set if prepared transactions are decoded when they are prepared (since 14).
	TwoPhase bool `json:"two_phase,omitempty"`
	// Consumer is the application_name and address of the replication connection that reads from it, if one does.
	Consumer string `json:"consumer,omitempty"`
	// Confirmed is the position up to which the consumer of a logical slot has confirmed all changes. It is 0 while the slot is
	// being created.
	Confirmed LSN `json:"confirmed,omitempty"`
	// HoldsRows is set if it has an xmin or a catalog_xmin, so that vacuum leaves rows for it.
	HoldsRows bool `json:"holds_rows,omitempty"`
}

// Position returns where the slot's reader continues, as it is published in the status key. It is 0 if the slot is not
// usable.
func (s SlotState) Position() LSN {
	switch {
	case s.Lost:
		return 0
	case s.Type == SlotLogical:
		return s.Confirmed
	default:
		return s.RestartLSN
	}
}

// SlotPositions are where a primary's slots are.
type SlotPositions []SlotAt

// SlotMatch names slots by their properties. An empty one matches any.
type SlotMatch struct {
	Name     string `json:"name,omitempty"`
	Type     string `json:"type,omitempty"`
	Database string `json:"database,omitempty"`
	Plugin   string `json:"plugin,omitempty"`
}

// Matches reports whether all properties that are given are the slot's.
func (m SlotMatch) Matches(s SlotState) bool {
	is := func(want, have string) bool { return want == "" || want == have }
	return is(m.Name, s.Name) && is(m.Type, s.Type) && is(m.Database, s.Database) && is(m.Plugin, s.Plugin)
}

// PermanentSlot is an entry of the setting "slots": one that outlives a failover.
type PermanentSlot struct {
	Name string `json:"name"`
	// Database and Plugin of a logical one; a physical one has neither.
	Database string `json:"database,omitempty"`
	Plugin   string `json:"plugin,omitempty"`
}

// Logical reports whether it is for logical decoding.
func (p PermanentSlot) Logical() bool { return p.Plugin != "" }

// Fits reports whether a slot is what the entry asks for.
func (p PermanentSlot) Fits(s SlotState) bool {
	return s.Name == p.Name && s.Database == p.Database && s.Plugin == p.Plugin
}

// SlotReport is what a member publishes of one permanent slot.
type SlotReport struct {
	Name    string `json:"name"`
	Logical bool   `json:"logical,omitempty"`
	// Lacks says why the slot's consumer could not go on here; empty: it could.
	Lacks string `json:"lacks,omitempty"`
	// TwoPhase and Failover are the properties that a consumer can change after the slot was copied.
	TwoPhase bool `json:"two_phase,omitempty"`
	Failover bool `json:"failover,omitempty"`
	// Read is set for a physical slot that is known to have had a reader. Any other has no consumer to protect.
	Read bool `json:"read,omitempty"`
}

// SlotLoss records that the consumer of a permanent slot has missed changes, or has some that the cluster lost.
type SlotLoss struct {
	Name string `json:"name"`
	Why  string `json:"why"`
	// At is when the primary noticed it, RFC 3339.
	At string `json:"at"`
	// Unsure is set if the cluster has lost changes, and it isn't known whether the consumer had read them.
	Unsure bool `json:"unsure,omitempty"`
	// Physical is set for a physical slot. Its loss is always Unsure, because the consumer may get the WAL elsewhere.
	Physical bool `json:"physical,omitempty"`
}

// Finding says what happened, as the rest of a sentence that begins with "the".
func (l SlotLoss) Finding() string {
	if l.Unsure {
		return "consumer of the slot " + l.Name + " may have missed changes"
	}
	return "consumer of the slot " + l.Name + " has missed changes"
}

// Remedy says what to do before the loss is acknowledged, as a sentence without its full stop.
func (l SlotLoss) Remedy() string {
	if l.Physical {
		return "Check its WAL for a gap, and make a new base backup if there is one"
	}
	if l.Unsure {
		return "Compare its data with the cluster's"
	}
	return "Copy its data again"
}

// CanHoldConsumers reports whether a version of PostgreSQL has a synchronized_standby_slots that Regent can manage.
// Before 17.7 and 18.1 it refuses the name of a slot that doesn't exist. Strict mode needs such a name to hold
// consumers back while there is no standby.
func CanHoldConsumers(version int) bool { return version >= 170007 && version != 180000 }

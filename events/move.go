package events

// StoreMove is what the "config" key says about a DCS migration (ADR 0024). In the old store it is a tombstone. In the
// new store, the target, it marks the copy.
type StoreMove struct {
	// Epoch identifies the migration.
	Epoch string    `json:"epoch"`
	Phase MovePhase `json:"phase"`
	// To describes the target for people, and says which section a file must have.
	To string `json:"to,omitempty"`
	// Members must take part, in addition to all members that have a key.
	Members []NodeName `json:"members,omitempty"`
	// By is the leader that carries the migration out, and Run the run of its agent.
	By  NodeName `json:"by,omitempty"`
	Run string   `json:"run,omitempty"`
}

// MovePhase is the progress of a DCS migration.
type MovePhase string

// The phases. Both and Target are the tombstone's, Incoming and Settled the target's.
const (
	// MoveBoth means that the old store is authoritative, and no member may take the leader key.
	MoveBoth MovePhase = "both"
	// MoveTarget means that the target is authoritative, for good.
	MoveTarget MovePhase = "target"
	// MoveIncoming means that this store is a copy that is not authoritative yet.
	MoveIncoming MovePhase = "incoming"
	// MoveSettled means that this store was a migration's target, and is authoritative.
	MoveSettled MovePhase = "settled"
)

// Is reports whether there is a move in that phase.
func (m *StoreMove) Is(p MovePhase) bool { return m != nil && m.Phase == p }

// Destination describes the store that the cluster leaves this one for. It is empty if the move has led here, or there is none.
func (m *StoreMove) Destination() string {
	if m.Is(MoveBoth) || m.Is(MoveTarget) {
		return m.To
	}
	return ""
}

// Arrival is what a store says if a DCS migration has led to it.
type Arrival struct {
	Epoch  string   `json:"epoch"`
	System SystemID `json:"system"`
	Term   uint64   `json:"term"`
}

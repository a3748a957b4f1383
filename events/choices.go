package events

// Choices are what the rules below fsm/ chose while an action ran, each with the facts that the action had found.
type Choices struct {
	Pins  []PinChoice  `json:"pins,omitempty"`
	Holds []HoldChoice `json:"holds,omitempty"`
}

// PinChoice is the timeline that a starting standby was pinned to, or 0 if it was not pinned.
type PinChoice struct {
	PinFacts
	Pin Timeline `json:"pin"`
}

// PinFacts are what is known about timelines when a standby with a restore_command starts. An unknown timeline is 0.
type PinFacts struct {
	// Cluster is the cluster's last timeline, and Position is how far it is known to go.
	Cluster  Timeline `json:"cluster,omitempty"`
	Position LSN      `json:"position,omitempty"`
	// Local is the highest timeline in pg_wal. After a refused start it is that of the control file.
	Local Timeline `json:"local,omitempty"`
	// Follows is set if the standby has an upstream. Upstream is the timeline that it reported.
	Follows  bool     `json:"follows,omitempty"`
	Upstream Timeline `json:"upstream,omitempty"`
	// Archived is set if the archive has a timeline after the highest of Cluster, Local and Upstream. TimedOut is set if the archive
	// did not answer. Fork is where that later timeline leaves its parent, or nil if its history file doesn't say.
	Archived bool `json:"archived,omitempty"`
	TimedOut bool `json:"timed_out,omitempty"`
	Fork     *LSN `json:"fork,omitempty"`
	// Refused is set after a failed start, to the timeline that PostgreSQL found and could not follow.
	Refused Timeline `json:"refused,omitempty"`
}

// HoldChoice says whether the copy of a logical slot needed a temporary slot on the primary to retain its catalog rows.
type HoldChoice struct {
	HoldFacts
	Hold bool `json:"hold"`
}

// HoldFacts are what is known about the copy of a logical slot when it is fetched or checked.
type HoldFacts struct {
	Slot string `json:"slot"`
	// Synced is set if PostgreSQL itself will synchronize the copy.
	Synced bool `json:"synced,omitempty"`
	// Needed is the catalog_xmin of the installed copy, and Kept that of the primary's physical slot that gets this
	// standby's feedback. Each is 0 if none is known.
	Needed uint32 `json:"needed,omitempty"`
	Kept   uint32 `json:"kept,omitempty"`
}

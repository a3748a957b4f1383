package events

import "time"

// KeeperLost says that the agent has lost the connection to its keeper.
type KeeperLost struct {
	Why string `json:"why"`
	// Hung is set if the agent gave up waiting for a keeper that didn't answer. It has the facts on which it did.
	Hung *KeeperHang `json:"hung,omitempty"`
}

// KeeperHang is what the agent knows, at the instant At, about a keeper that has not answered for the duration For.
type KeeperHang struct {
	At  Instant       `json:"at"`
	For time.Duration `json:"for"`
	// ServerRuns is set if PostgreSQL runs and has not been killed. Adopted is set if it is not the keeper's child.
	ServerRuns bool `json:"server_runs,omitempty"`
	Adopted    bool `json:"adopted,omitempty"`
	// Watchdog is the timeout of the watchdog that the keeper drives; nil: none is active.
	Watchdog *time.Duration `json:"watchdog,omitempty"`
	// NeededNow is set if the server has to be stopped, started or promoted, or its role is not settled. NeededToFence is set if
	// only its deadline depends on the keeper.
	NeededNow     bool `json:"needed_now,omitempty"`
	NeededToFence bool `json:"needed_to_fence,omitempty"`
	// FenceAt is when the keeper has to begin the stop, by the last deadline that it has confirmed; 0: it has confirmed none.
	FenceAt Instant `json:"fence_at,omitempty"`
}

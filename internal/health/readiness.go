package health

import (
	"time"

	"github.com/pgregent/regent/events"
)

// Readiness is the result of a member's latest check that it could lead and be followed.
type Readiness struct {
	// Checked is when that check ended. Zero: none has yet.
	Checked time.Time `json:"checked,omitzero"`
	// Findings are what would fail, and what could not be checked.
	Findings []Finding `json:"findings,omitempty"`
	// Ages is nil until the server has told them.
	Ages *events.Ages `json:"ages,omitempty"`
}

// StoreServer is a server of the store that doesn't work, and why.
type StoreServer struct {
	Name string `json:"name"`
	Addr string `json:"addr"`
	Why  string `json:"why"`
}

// Finding is one result of that check. Cause and Remedy are whole sentences without the final stop, and name the member.
type Finding struct {
	Code   Code   `json:"code"`
	Cause  string `json:"cause"`
	Remedy string `json:"remedy"`
}

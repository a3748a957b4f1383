package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
)

// AskFailsafe asks all members in parallel to promise not to lead for TTL. One FailsafeAnswered follows for each, and
// then the outcome.
type AskFailsafe struct {
	Members []PeerAddr    `json:"members"`
	TTL     time.Duration `json:"ttl"`
	Timeout time.Duration `json:"timeout"`
	// ConnURL, APIURL and Slots describe the primary that asks. A Patroni needs them.
	ConnURL string         `json:"conn_url"`
	APIURL  string         `json:"api_url"`
	Slots   []SlotPosition `json:"slots,omitempty"`
}

// WriteFailsafe writes the failsafe key, or deletes it if Members is empty. The leader key must be this member's, and
// the failsafe key still at Version.
type WriteFailsafe struct {
	Members []events.FailsafeMember `json:"members,omitempty"`
	Version events.Revision         `json:"version,omitempty"` // 0: it must be absent
	Lease   events.LeaseID          `json:"lease"`
}

// Kind implements Action.
func (AskFailsafe) Kind() string   { return "ask-failsafe" }
func (AskFailsafe) traits() traits { return traits{laneFree, anyMember, noStore} }

// Kind implements Action.
func (WriteFailsafe) Kind() string   { return "write-failsafe" }
func (WriteFailsafe) traits() traits { return traits{laneFree, leaderOnly, maintainsKey} }

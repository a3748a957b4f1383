package events

import "time"

// Peer is what a member says of itself over its REST API.
type Peer struct {
	Name      NodeName `json:"name"`
	Reachable bool     `json:"reachable"`
	Why       string   `json:"why,omitempty"` // when unreachable
	State     string   `json:"state,omitempty"`
	Primary   bool     `json:"primary,omitempty"`
	Timeline  Timeline `json:"timeline,omitempty"`
	// Position is a primary's position, or the maximum of what a standby has received and replayed. If the server is down,
	// it is the position that the control file guarantees.
	Position LSN `json:"position,omitempty"`
	// Replayed is how far a standby has replayed, or 0 if that isn't known. ReplayBlocked is set if a query holds its
	// replay up.
	Replayed      LSN  `json:"replayed,omitempty"`
	ReplayBlocked bool `json:"replay_blocked,omitempty"`
	// AtLeast is set if the WAL may continue beyond Position. The server has crashed, or has not yet replayed the WAL that
	// it had at its start.
	AtLeast bool `json:"at_least,omitempty"`
	// Yields is why its server, which is down, is not about to come back. It is empty if the server may come back.
	Yields string `json:"yields,omitempty"`
	// RoundTrip is how far away it is, in whole milliseconds.
	RoundTrip time.Duration `json:"round_trip,omitempty"`
	// Answered is set if its agent answered, whatever the state of its server.
	Answered bool `json:"answered,omitempty"`
	Tags     Tags `json:"tags"`
	// Barred is set if its host lacks something that a leader needs, such as a required watchdog.
	Barred bool `json:"barred,omitempty"`
	// Detached is set if the peer has voted: it has left its upstream, and will confirm no WAL beyond Position (S31). It is the
	// version of the sync key that the vote is for.
	Detached *Revision `json:"detached,omitempty"`
	// OwnTimeline is set if the peer has voted, but may have been promoted by hand. Its timeline may then differ from another of the
	// same number, so it gets no votes.
	OwnTimeline bool `json:"own_timeline,omitempty"`
	// LeftHistoryAt is where its data forks from the cluster's last timeline, if it was promoted while another member led.
	LeftHistoryAt LSN `json:"left_history_at,omitempty"`
	// DataID identifies its data directory.
	DataID DataID `json:"data_id,omitempty"`
	// System is the system identifier of its data, if it has reported one.
	System SystemID `json:"system,omitempty"`
	// Path is where its cluster has its keys in the DCS, if it has reported that. OtherName is the quoted cluster_name of a server
	// that was asked directly, if that is not this member's scope.
	Path      string `json:"path,omitempty"`
	OtherName string `json:"other_name,omitempty"`
	// HasStore is set if a DCS has answered its agent within the ttl. That may be another one than this member's.
	HasStore bool `json:"has_store,omitempty"`
	// Foreign is why it seems to belong to another cluster. The state machine sets it.
	Foreign string `json:"foreign,omitempty"`
	// NoData is set if its data directory is empty.
	NoData bool `json:"no_data,omitempty"`
	// Term is the latest term that it remembers. A release without terms reports only SyncSeen, the newest version of the
	// sync key that it remembers. Arrived identifies the store of both, by the DCS migration that led there.
	Term     uint64   `json:"term,omitempty"`
	SyncSeen Revision `json:"sync_seen,omitempty"`
	Arrived  string   `json:"arrived,omitempty"`
}

// MayLead reports whether the peer's tags and host allow it to lead.
func (p Peer) MayLead() bool { return !p.Tags.NoFailover && !p.Barred }

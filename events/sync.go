package events

// Sync is the "sync" key. Names compare without case.
type Sync struct {
	Version  Revision   `json:"version,omitempty"`
	Leader   NodeName   `json:"leader,omitempty"`
	Standbys []NodeName `json:"standbys,omitempty"`
	// Quorum is how many of the standbys may lack a commit that was acknowledged.
	Quorum int `json:"quorum,omitempty"`
	// Data is the data that the names stand for, sorted by name. A name without an entry stands for whatever data the member has.
	Data []SyncData `json:"data,omitempty"`
	// History is recorded only in quorum mode.
	History SyncHistory `json:"history,omitzero"`
}

// SyncHistory says where the sync key's leader stood when it wrote the key. No member of the key is on a timeline that this leader's
// history lacks (S72). The zero value says nothing.
type SyncHistory struct {
	Timeline Timeline `json:"timeline,omitempty"`
	// Fork is set if it was about to be promoted. It then leaves that timeline, on which no commit beyond Fork was acknowledged.
	Fork LSN `json:"fork,omitempty"`
}

// SyncData says which data directory a name in the sync key stands for, and how far its WAL is known to go (S36).
type SyncData struct {
	Member NodeName `json:"member"`
	ID     DataID   `json:"id"`
	LSN    LSN      `json:"lsn,omitempty"`
}

// DataID distinguishes a member's data directory from every copy and backup of it. It is empty if it isn't known.
type DataID string

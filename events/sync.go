package events

// Sync is the "sync" key. Names compare without case.
type Sync struct {
	Version  Revision   `json:"version,omitempty"`
	Leader   NodeName   `json:"leader,omitempty"`
	Standbys []NodeName `json:"standbys,omitempty"`
	// Quorum is how many of the standbys may lack a commit that was acknowledged.
	Quorum int `json:"quorum,omitempty"`
}

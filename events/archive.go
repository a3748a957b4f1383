package events

// Archived is a stretch of WAL that is known to be in the archive: the segments from From up to To of Timeline's history,
// and the history files up to Timeline. The zero value knows of nothing.
type Archived struct {
	Timeline Timeline `json:"timeline,omitempty"`
	From     LSN      `json:"from,omitempty"`
	To       LSN      `json:"to,omitempty"`
}

// Archiving is what a member knows of the WAL archive, and what it still has to put there (safety rules S40 to S43).
type Archiving struct {
	// On is set if archive_mode is on or always, and the member's agent keeps track of the archive.
	On    bool     `json:"on,omitempty"`
	Known Archived `json:"known,omitzero"`
	// Of identifies the cluster whose WAL the field Known describes. It begins with the system identifier. Earlier releases publish
	// none.
	Of string `json:"of,omitempty"`
	// Waiting counts the files that this member has yet to archive. The oldest was written at Since, in seconds since 1970.
	Waiting int   `json:"waiting,omitempty"`
	Since   int64 `json:"since,omitempty"`
	// Failing says which file can't be archived, and why.
	Failing string `json:"failing,omitempty"`
	// Gap names segments that are not known to be archived, and that this member doesn't have.
	Gap string `json:"gap,omitempty"`
	// Last is set on a former primary whose cluster was demoted to a standby cluster, until it has archived its shutdown checkpoint.
	// It is the timeline of that checkpoint.
	Last Timeline `json:"last,omitempty"`
}

// News reports whether a has to be published before the next loop_wait. Standbys keep a copy of the WAL that they don't
// know to be archived, so under heavy writes they need frequent updates.
func (a Archiving) News(published Archiving) bool {
	return a.Known.Timeline != published.Known.Timeline || a.Known.To >= published.Known.To+32<<20 || a.Last != published.Last
}

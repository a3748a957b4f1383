package health

import "github.com/pgregent/regent/events"

const (
	// ImportPrefix begins the comment of a database that `regent import` has not finished. JSON follows.
	ImportPrefix = "regent import: "
	// ImportPassword is the file with the source's password, in each member's data directory. Backups, pg_basebackup and pg_rewind
	// leave that directory's files out.
	ImportPassword = "pg_stat_tmp/regent_import"
	// ImportLock is the key of the advisory lock that a running `regent import` holds on the primary.
	ImportLock = "8243108361234567001"
)

// Import is what the primary knows of an open import. Anybody may read a report, so it names neither source nor database.
type Import struct {
	// Running is set while the command runs.
	Running bool `json:"running,omitempty"`
	// Lag is how many bytes of the source's WAL the copy has yet to confirm. It is nil unless the source has told.
	Lag *int64 `json:"lag,omitempty"`
	// Stall is the cause of a stall, or empty.
	Stall string `json:"stall,omitempty"`
	// Growing is set if Lag has grown by more than the source's max_wal_size.
	Growing bool `json:"growing,omitempty"`
}

// Summary says that the import is open, and how far it is.
func (i Import) Summary() string {
	switch {
	case i.Lag != nil:
		return "The copy is " + events.Size(*i.Lag) + " of WAL behind its source."
	case i.Running:
		return "`regent import` is running."
	default:
		return "It is not known how far the copy is behind its source."
	}
}

func (a *assessor) checkImport() {
	const remedy = "Watch the source's disk. Run `regent import` again with the same source, which goes on or says why it can't. " +
		"To give up and free the source's WAL, add --abandon."
	switch a.Import = a.leader.Import; {
	case a.Import == nil:
	case a.Import.Stall != "":
		a.add(ImportStalled, Warning, "", "An import has stalled, and its source may keep ever more WAL.", a.Import.Stall, remedy)
	case a.Import.Growing:
		a.add(ImportLagging, Warning, "", "An import falls behind, and its source keeps more WAL than its max_wal_size.",
			"the source writes faster than the subscription applies, or the subscription waits for a lock or a standby", remedy)
	}
}

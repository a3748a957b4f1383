package events

import "time"

// ArchiveRule says how a standby uses its restore_command while the primary changes (S68). With the zero value, PostgreSQL runs
// that command as it is configured.
type ArchiveRule struct {
	On bool
	// SkipWAL and SkipHistory report all segments or all history files as missing, because a stream brings them.
	SkipWAL, SkipHistory bool
	// Once means that a file that was missing, or whose call has failed, is not asked for again.
	Once bool
	// Optional is set if no acknowledged commit depends on the archive. No failure of the command stops the server then.
	Optional bool
	// Patience is how long a call may deliver nothing. It then counts as failed, and so do all later ones. 0 means no limit.
	Patience time.Duration
	// Forks are the cluster's timeline switches that the standby has yet to pass. The old timeline's segment at such a switch
	// is not fetched, because it can go on with WAL that was abandoned.
	Forks []HistoryLine
}

// ArchiveCall is a run of restore_command that recovery waits for.
type ArchiveCall struct {
	// File is what it was asked for, if that is known.
	File string `json:"file,omitempty"`
	// For is how long it has delivered nothing. It is 0 if there is no such call.
	For time.Duration `json:"for,omitempty"`
	// Guarded is set if the agent can end it. PostgreSQL shuts down if any other call is killed.
	Guarded bool `json:"guarded,omitempty"`
}

package events

// StopAdvanced: a stop of PostgreSQL is making progress, however long it has taken. It comes every few seconds meanwhile.
type StopAdvanced struct {
	ID ActionID `json:"id"` // of the stop
	// Killed: all that is left of the server has been killed, and waits in the kernel for a volume that hangs. None of it
	// will run again, so the leader lock may move on (S1). The end of the stop follows when the volume answers.
	Killed bool `json:"killed,omitempty"`
}

// StallChanged: a server that runs has become unable to work, or able again. The zero value says that it works.
type StallChanged struct {
	Cause StallCause `json:"cause,omitempty"`
	Why   string     `json:"why,omitempty"`
	// Failed: it has lasted for regent.stall_timeout.
	Failed bool `json:"failed,omitempty"`
}

// StallCause is what keeps a running server from working.
type StallCause string

// The causes, the worst first.
const (
	// StallVolume: the volume of the data, of the WAL or of a tablespace completes no write.
	StallVolume StallCause = "volume"
	// StallSessions: the server takes no new session, for a cause of its own.
	StallSessions StallCause = "sessions"
	// StallFull: max_connections is used up. That never counts as failed: the clients would fill another server too.
	StallFull StallCause = "full"
)

package events

// StopAdvanced says that a stop of PostgreSQL is making progress, however long it has taken. It is sent every few
// seconds.
type StopAdvanced struct {
	ID ActionID `json:"id"` // of the stop
	// Killed is set if all remaining processes of the server have been killed, and wait in the kernel for a hanging
	// volume. None of them will run again, so the leader lock may be released (S1). The outcome of the stop follows when
	// the volume answers.
	Killed bool `json:"killed,omitempty"`
}

// StallChanged says that a running server has become unable to work, or able again. The zero value means that it works.
type StallChanged struct {
	Cause StallCause `json:"cause,omitempty"`
	Why   string     `json:"why,omitempty"`
	// Failed is set once the stall has lasted for regent.stall_timeout.
	Failed bool `json:"failed,omitempty"`
	// Hangs is why the member's health checks fail, long before that. It explains what a load balancer does, and no rule reads it.
	Hangs string `json:"hangs,omitempty"`
}

// StallCause is what keeps a running server from working.
type StallCause string

// The causes, the worst first.
const (
	// StallVolume means that the volume of the data, of the WAL or of a tablespace completes no write.
	StallVolume StallCause = "volume"
	// StallSessions means that the server accepts no new session, for a cause of its own.
	StallSessions StallCause = "sessions"
	// StallBlocked means that a lock, or a fault of the agent's database, holds up the agent's logins. That never counts as
	// failed.
	StallBlocked StallCause = "blocked"
	// StallFull means that max_connections is used up. That never counts as failed, since the clients would fill another
	// server too.
	StallFull StallCause = "full"
)

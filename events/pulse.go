package events

import "time"

// In synchronous mode agents send each other heartbeats, so that a dead member is known long before its lease ends.
const (
	// PulseEvery is the time between two of them.
	PulseEvery = 250 * time.Millisecond
	// PulseLate is how long a member must be unreachable before that is reported.
	PulseLate = time.Second
)

// Pulse says whether another member is reachable.
type Pulse string

// The values of Pulse.
const (
	// PulseBeats means that its agent sends heartbeats.
	PulseBeats Pulse = "beats"
	// PulseServes means that its agent doesn't, but its PostgreSQL answers.
	PulseServes Pulse = "serves"
	// PulseSilent means that neither has answered for PulseLate.
	PulseSilent Pulse = "silent"
	// PulseGone means that both refuse connections.
	PulseGone Pulse = "gone"
)

package events

import "time"

// In synchronous mode agents send each other heartbeats, so that a dead member is known long before its lease ends.
const (
	// PulseEvery is the time between two of them.
	PulseEvery = 250 * time.Millisecond
	// PulseLate is for how long nothing has come from a member when it is reported as silent.
	PulseLate = time.Second
)

// Pulse is what is heard of another member.
type Pulse string

// The pulses.
const (
	// PulseBeats: its agent sends heartbeats.
	PulseBeats Pulse = "beats"
	// PulseServes: its agent doesn't, and its PostgreSQL answers.
	PulseServes Pulse = "serves"
	// PulseSilent: neither has answered for PulseLate.
	PulseSilent Pulse = "silent"
	// PulseGone: both refuse connections.
	PulseGone Pulse = "gone"
)

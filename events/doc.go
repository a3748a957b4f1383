// Package events defines the typed facts that the agent's state machine consumes, and the small value types that they
// are made of.
//
// The package is pure. It reads no clock, file, socket or random number, so a journal of events means the same on every
// host. An event is a fact in the past tense. The state machine's reaction is a trigger, which package fsm defines.
//
// Some names are older than today's terms, and stay because they are stored or exported: "belief" is the time until the
// local lease deadline, "pulse" a heartbeat, "move" a DCS migration, and "given up" WAL is diverged WAL that was
// discarded.
package events

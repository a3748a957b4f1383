// Package fsm makes Regent's decisions. It is a pure state machine.
//
//	              ┌────────────── Step ──────────────┐
//	entry ──────▶ │ absorb ─▶ decide ─▶ fire ─▶ upkeep │ ──────▶ State', Decision
//	(event + time)│  facts    one rule   table  leases │        (reason, actions)
//	              └───────────────────────────────────┘
//
// Step is total and deterministic. It reads no clock and does no I/O: each entry carries the time, and actions are
// returned as plain data. So every decision can be explained, replayed from the journal, and simulated. "No action" is
// a decision too, and has a reason.
//
// An event is a fact in the past tense (package events). A trigger is the label of an edge in the transition table, and
// each step chooses at most one. looplab/fsm, which calls triggers "events", checks that the edge exists and draws the
// diagram. It runs no callbacks.
//
// Some exported and stored names are older than today's terms: "holder" is the leader, "belief" the time until the
// local lease deadline, "pulse" a heartbeat, "judge" the comparison of timeline histories, and "move" a DCS migration.
//
// Read phase.go, table.go and rule.go first, and then step_<phase>.go for the phase at hand. The scripts in
// testdata/scripts specify the behaviour. The tables of package succession decide who may lead, and who goes first.
// The packages below internal each keep one part of the state; the file of the same name here orders their actions.
package fsm

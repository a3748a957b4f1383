// Package fsm makes Regent's decisions. It is a pure state machine.
//
//	              ┌──────────────────────── Step ────────────────────────┐
//	entry ──────▶ │ absorb ─▶ review ─▶ decide ─▶ fire ─▶ upkeep ─▶ wake │ ──────▶ State', Decision
//	(event + time)│ facts     derived   one rule  table   leases    timer│        (reason, actions)
//	              └──────────────────────────────────────────────────────┘
//
// Step is total and deterministic. It reads no clock and does no I/O: each entry carries the time, and actions are returned as
// plain data. So every decision can be explained, replayed from the journal, and simulated. "No action" is a decision too, and has
// a reason.
//
// An event is a fact in the past tense (package events). A trigger is the label of an edge in the transition table, and each step
// chooses at most one. looplab/fsm, which calls triggers "events", checks that the edge exists and draws the diagram. It runs no
// callbacks.
//
// # Floors
//
// A file may use the floors below its own. A test in chaos/archtest checks that.
//
//	machine     step.go, absorb.go, absorb_outcome.go, new_run.go, upkeep_table.go, timers.go, graph.go, report.go
//	            They pass each event on, and say in which order the rest runs.
//	phases      step_PHASE.go
//	            Each has the ordered rules of one phase, and uses no other phase's file.
//	mechanisms  all other files
//	            Each has one subject, such as the lease, the keeper or a demotion. They may use each other.
//
// Each part of State is assigned in one file only, and other files call its functions. The exception is new_run.go, which builds
// the state when the agent starts. The packages below internal have the methods of some parts; the file of the same name here
// orders their actions.
//
// # Reading
//
// Read phase.go, table.go and rule.go first, and then the file of the phase at hand. The scripts in testdata/scripts specify the
// behaviour. The tables of package succession decide who may lead, and who goes first.
//
// Some exported and stored names are older than today's terms: "holder" is the leader, "belief" the time until the local lease
// deadline, "pulse" a heartbeat, "judge" the comparison of timeline histories, and "move" a DCS migration.
package fsm

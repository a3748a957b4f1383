// Package live runs the failure table on real clusters, from scripts that a DBA can read.
//
//	scenarios/*.txt ──Parse──▶ Script ──┐
//	                                    ▼
//	lab: cluster + store + load ──▶ row: settle ─▶ steps ─▶ recovered ─▶ journals ─▶ judge ─▶ Result
//
// Run plays the scripts of the suite. Storm, Soak and Walk generate theirs: random overlapping faults, one random fault at a time, and
// sequences of an operator's steps. All four return a Report. A Session plays the scripts of its caller, as package bench does.
//
// Verbs defines the scripts' language, and docs/dev/scenarios.md introduces it. A cluster is called whole when
// all members stream and writes are acknowledged.
//
// If this user may create namespaces, each member runs on a simulated host with its own network link. Otherwise a row
// that needs such hosts fails and says why. No row is skipped silently.
package live

// Package live runs the failure table on real clusters, from scripts that a DBA can read.
//
//	scenarios/*.txt ──Parse──▶ Script ──┐
//	                                    ▼
//	lab: cluster + store + load ──▶ row: settle ─▶ steps ─▶ recovered ─▶ journals ─▶ judge ─▶ Result
//
// Run plays rows on stores and returns a Report. Storm plays random scripts of overlapping faults. A Session plays the
// scripts that its caller supplies, as packages soak and bench do.
//
// Verbs defines the scripts' language, and docs/dev/scenarios.md introduces it. A cluster is called whole when
// all members stream and writes are acknowledged.
//
// If this user may create namespaces, each member runs on a simulated host with its own network link. Otherwise a row
// that needs such hosts fails and says why. No row is skipped silently.
package live

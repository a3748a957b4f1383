// Package dcstest is the conformance suite of the store contract. Each sentence in the comments of dcs.Store is a
// property here, and every backend runs all of them. A backend that passes can safely be used by the same state
// machine.
//
//	Env ──▶ contract properties, in parallel ──▶ faults, one after another ──▶ table
//	         each on keys of its own              kill, freeze, cut off,
//	                                              lost replies, compaction
//
// A backend supplies an Env: a few clients of one store, the Bounds that it guarantees, and the Faults that its harness
// can inject. If a harness cannot inject a fault, the table says so with the reason. The property does not pass by
// doing nothing.
//
// Two checks apply throughout. Every call goes through a checker, which requires exactly one error class and a return
// within the deadline. And the histories of random workloads, including leases, must be linearizable (porcupine).
//
// The suite itself is tested on the model (dcs/mem), with a planted bug for each property (TestEveryLieIsCaught).
//
// If REGENT_CONFORMANCE names a directory, each run writes its results there, and `make test-all` prints them as one
// table, backends × properties. REGENT_CONFORMANCE_STORM, a duration, lengthens the random workload under faults.
package dcstest

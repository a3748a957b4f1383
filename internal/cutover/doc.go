// Package cutover carries out the steps of a major upgrade or restore. Package fsm/cutover decides them.
//
//	store, note, state machine ─▶ Situation ─▶ Next ─▶ journal ─▶ step ─▶ Server, store, note
//
// The record is the cluster's shared state of the upgrade or restore, in the DCS. The note is a member's own state, on
// its disk. A generation is one version of the cluster's data. A shelf is a retained data directory. Stored names call
// an upgrade or restore a "changeover".
//
// A [Member] works alongside its agent's state machine, and continues alone while that is suspended. It reaches
// PostgreSQL only through [Server], so the tests' simulation can run everything else unchanged.
package cutover

// Package walk plays sequences of an operator's ordinary steps on real clusters, and checks for lost rows.
//
//	text ──Parse──▶ Sequence ────┐
//	Plan (all sensible ones) ────┤
//	                             ▼
//	testbed: cluster + store ──▶ play: step ─▶ settle ─▶ three rows ─▶ … ─▶ start all ─▶ recovered?
//	   └─ observer: who is primary, who has flushed what ──▶ ledger: which rows are lost, and was it avoidable
//
// A loss is avoidable if a member that had the rows was up before another member was promoted without them, or came up
// while that member was still required to wait. If all members with the rows were down for that long, the loss is
// unavoidable. Asynchronous replication allows such a loss, so the walk reports it as "given up" and does not fail.
package walk

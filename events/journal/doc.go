// Package journal is the append-only file in which an agent records every event and every decision, so that both can be
// explained and replayed.
//
//	Append ─▶ queue (memory, bounded) ─▶ writer in Run ─▶ 0000000000000007.journal
//	   │                                                  header │ snapshot │ record │ …
//	   └─▶ recent (memory) ─▶ Recent                      segments, oldest deleted by size
//
// Guarantees:
//   - Append never blocks on the disk and calls no fsync (safety rule S19). Records that are not yet on disk
//     when the host dies are lost. No safety rule depends on them: the store and PostgreSQL are authoritative.
//   - Sync returns nil only when everything appended before it would survive a power loss.
//   - Readers get the records that were appended, in order. Each record has a CRC, so a reader never sees
//     one that is torn or changed.
//   - Every segment begins with a snapshot of the state before its first fact, so a replay may begin at any
//     segment.
//   - A full, stalled or broken disk loses records, but does not stop the agent. Degraded reports it, and a gap
//     record marks the hole. A new epoch with a fresh snapshot begins as soon as the disk takes writes again.
//   - Open accepts any directory, even an empty or corrupt one.
//
// The package doesn't know the events: payloads are opaque JSON. It doesn't decide what to do about a degraded journal.
// One goroutine of one process writes, and any number of processes may read. DESIGN.md has the reasons.
package journal

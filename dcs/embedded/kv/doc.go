// Package kv is the replicated state machine of the embedded store: keys, leases, and the clock by which leases expire.
// It is pure. Every node that applies the same entries gets the same state and the same results, on any host and at any
// time.
//
// # The term clock
//
// Neither the wall clock nor any single node's clock decides when a lease ends (safety rule S13). The raft leader
// stamps each command with the monotonic time since the origin of its term. Applying a command advances the clock to
// its stamp, and expires every lease whose deadline was reached. So a lease ends at the same log entry on every node.
// In a new term the clock restarts at zero, and each lease keeps its remaining time.
//
// Two rules make that safe. First, a leader reads its origin only after all entries of earlier terms are applied, so a
// new term's clock never runs ahead of real time as lease holders measure it. Second, a stamp names its term, and a
// stamp from an earlier term of the same leader is ignored.
//
// The time without a leader still counts. The new leader knows how long before its origin it last applied an entry. Its
// ticks carry that time, and it is subtracted from the leases of earlier terms. It is not subtracted from a lease that
// was renewed in the new term, because that renewal may carry an ignored stamp, and counts from the origin.
//
// The package does not tell a lease holder how long it may rely on its lease. The holder computes its local lease
// deadline itself (S6), with a margin for clocks that run at different rates.
package kv

// Package api is the member's REST API for load balancers, operators' tools and other members. It is compatible with
// Patroni's, byte for byte.
//
//	client ──▶ listener ─ TLS ─▶ request ─▶ route ─▶ handler ─▶ reply, close
//	           (bounded)        (deadline)    │         ├─ snapshot of the state machine's state
//	                                    access check    ├─ one live probe of PostgreSQL, shared
//	                                    (for changes)   ├─ the store, read linearizably
//	                                                    └─ requests to the state machine
//
// Like Patroni, it answers with HTTP/1.0 and closes the connection, unless the client asks to keep it. The server of
// net/http can't produce these bytes, so this package writes the responses itself. It uses net/http to parse requests.
//
// Guarantees:
//   - A hanging PostgreSQL delays an answer by at most 250 ms, except for the health checks that detect the hang.
//   - Slow clients, or many clients, can't lock others out for long.
//   - An answer that depends on the lease is computed from the local lease deadline when it is written (safety
//     rule S6). It changes by itself when the lease expires.
//   - A change to the cluster is reported as done, or as not done, only if that is known.
//
// The package makes no decisions. Switchovers and restarts are events for the state machine. The package itself only
// writes the dynamic configuration, and clears switchover and failover requests.
package api

// Package consul keeps a cluster's state in HashiCorp's Consul, in Patroni's format.
//
//	View, Watch ──▶ GET kv/BASE?recurse&consistent (blocking, for watches)
//	Commit ───────▶ the same, then one txn that pins what was read and writes
//	Grant ────────▶ session/create: behaviour delete, half of the ttl
//	Renew ────────▶ session/info, session/renew, then the keys: all consistent
//
// The package emulates the parts of the contract that Consul lacks:
//
//   - A guard on a value is a read, followed by a check of the index that was read (a pin). That is retried while
//     other clients write.
//   - The revision of a transaction is the Raft index at which its writes were stored. To learn it, a transaction
//     that only deletes first writes the keys that it deletes.
//   - A put of an unchanged value first writes another value, because Consul would otherwise keep the key's index.
//
// A lease is a session, whose id Consul chooses. The session is registered with half of the ttl, and the lease guarantees
// only that much. A Consul server may wait twice the registered time before it ends a session, and a new Consul leader
// starts that wait again (safety rule S6).
package consul

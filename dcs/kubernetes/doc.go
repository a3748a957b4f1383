// Package kubernetes keeps a cluster's state in the annotations of ConfigMaps or Endpoints, and of the members' pods, in
// Patroni's format. ADR 0042 in docs/dev/decisions.md gives the reasons.
//
// Kubernetes can compare and swap one object, and has no leases. So the leader object has a ledger of all versions and
// leases, and its swap is the commit point of every transaction:
//
//	Commit ──▶ list, check the guards, swap the leader object
//	           ──▶ if keys live on other objects: swap those, then close the ledger's note of them
//	View ────▶ list; finish an open note first
//	Renew ───▶ swap the leader object, or patch the pod if the lease carries only a member's key
//	expiry ──▶ a swap, by a client that has seen no renewal for the TTL
//
// The contract of dcs.Store holds, with these limits:
//
//   - A member's key is written after the rest of its transaction, and doesn't change the revision. Its version is its pod's.
//   - A lease that carries only a member's key may end in spite of a renewal that arrives after its TTL was over.
//   - A leader's commit under a guard on its lease also extends that lease.
//   - Leases end only while a client runs that has called Watch or Grant.
//   - Patroni writes the other objects without the leader object. Such a write between a transaction's list and its swaps
//     counts as the later one. If it changed the same key, Commit returns ErrUnknown.
package kubernetes

// Package etcd3 implements the store contract on an etcd cluster, with etcd's version 3 protocol.
//
//	call ─▶ pool: which server first ─▶ one client per server
//	          │   reads, renewals, revocations: a second server soon after the first
//	          │   transactions, grants: to one server that has just answered, once
//	          ▼
//	      errors: was it sent? did etcd say no? ─▶ one of the four classes
//
//	follow: linearizable read ─▶ watch stream from its revision ─▶ mirror ─▶ watchers
//	          every linearizable read also refreshes the mirror and its age
//
// The package uses etcd's client library, with its automatic behavior turned off. The library retries no request, waits
// for no server and reopens no stream, because the contract must know of each request whether it may have taken effect.
// Nothing here renews a lease by itself.
//
// The keys have Patroni's format. The caller decides what is stored under the base path.
package etcd3

// Package dcs defines what Regent needs from a distributed configuration store (DCS, or store for short): the Store
// contract, the layout of its keys, which is Patroni's byte for byte, and the decoding of a View into the ClusterView
// that the state machine reads.
//
// A program reads a cluster with [Store.View] or [Store.Watch], and [Decode]. It changes a key with [Store.Commit], under
// guards that state what it has read. A key that is attached to a lease, such as the leader key, is deleted when the lease
// ends. After [ErrUnknown] a write may have happened, so read the key before you try again.
//
// The package is pure. The backends are its subpackages embedded, etcd3, consul and kubernetes, and mem for tests. Every
// sentence of the Store contract has a test in dcs/dcstest, which runs against every backend.
package dcs

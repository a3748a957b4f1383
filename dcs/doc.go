// Package dcs defines what Regent needs from a distributed configuration store (DCS, or store for short): the Store
// contract, the layout of its keys, which is Patroni's byte for byte, and the decoding of a View into the ClusterView
// that the state machine reads.
//
// The package is pure. The backends are in its subpackages. Every sentence of the Store contract has a test in
// dcs/dcstest, which runs against every backend.
package dcs

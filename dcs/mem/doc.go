// Package mem is the reference model of the store contract, and the store for tests and simulations. It has one cluster
// in memory, any number of clients, an injected clock, and every kind of fault that a real store shows.
//
// It is deterministic. Everything happens within a call, so two runs with the same calls and clock readings give the
// same result. There are two exceptions, both on request: Watch has a goroutine that feeds its channel, and Run expires
// leases for tests that use real time.
//
// The model shares no code with the embedded store's state machine, except the contract's own types, so that one can be
// checked against the other.
package mem

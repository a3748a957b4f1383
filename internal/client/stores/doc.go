// Package stores opens the store that a configuration names. It is the only package that knows all backends. The agent
// is a node of its cluster's embedded store, and a client of the other stores. The operator's commands are clients of
// all of them.
package stores

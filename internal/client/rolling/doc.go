// Package rolling changes a cluster one member at a time: `restart --rolling` and `upgrade --rolling`. It waits until the
// cluster is healthy before each step, takes the leader last, and can be resumed from any host.
package rolling

// Package sandbox runs throwaway clusters of real agents, keepers and PostgreSQL servers on this host. Each node has
// its own directory and ports.
//
//	first run ──▶ Enter ── as another user if root ─▶ second run, inside a Base
//	  cleans up however the second run ends             │
//	                                                    └─▶ Cluster
//	                                                         ├─ Node n1: agent, keeper, PostgreSQL
//	                                                         ├─ Node n2
//	                                                         └─ Node n3
//
// Guarantees:
//   - Nothing is left behind. Close kills every process of its cluster, including orphans, frees
//     shared memory and removes the directory. The first run (the supervisor) does the same after
//     a panic, a signal or SIGKILL of the second.
//   - Only processes that were started here are killed. They are identified by PID or by their
//     working directory, never by name.
//   - Two sandboxes never conflict, because their ports stay reserved for as long as they exist.
//
// Everything runs on the loopback interface, unless Options.Hosts gives each node its own Machine. Package testbed
// provides machines whose network can be partitioned.
//
// A node behaves like a host with an init system: its agent is restarted whenever it exits, until the node is powered
// off. The package injects faults on request. Its callers decide which faults to inject and check the results.
package sandbox

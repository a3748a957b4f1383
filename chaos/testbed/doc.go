// Package testbed builds the clusters that tests break: New starts the store and lays out the members, with options for
// Patroni, the production profile and faulty disks. A Load writes to such a cluster and watches it.
//
// Inside namespaces, the nodes and the store's servers get simulated hosts. Each host is a network namespace with its
// own address. A router connects the hosts, and can drop, delay or lose the packets between any two. Net.Separate
// puts a distance between sites.
//
//	process ──▶ Enter ── user, PID, mount and network namespaces ──▶ init ──▶ the same binary again
//	                                                                              │ New
//	             n1 ──veth──┐                                                     ▼
//	             n2 ──veth──┼── the process's own namespace: the router ◀── Testbed: hosts, cluster, stores
//	             s1 ──veth──┘      rules: from n1 to n2 ✂, s1 to n1 250 ms
//
// Guarantees:
//   - It does not need root. In the user namespace the caller keeps its own UID, which PostgreSQL
//     accepts, and has the capabilities to create networks and mount small disks. Processes on a
//     host have no capabilities, except for the network ones with Net.Segment. The real host's
//     network is neither changed nor reachable.
//   - The process itself reaches every host in any partition. Its packets start at the router, and
//     the rules match only packets between hosts.
//   - Nothing is left behind. The namespaces are anonymous and end with their processes. Those end
//     with the init, which ends with the process or its parent, by any signal. As in every sandbox,
//     the creator of a directory removes its files.
//
// A partition drops packets silently, like a pulled cable. No error comes back.
package testbed

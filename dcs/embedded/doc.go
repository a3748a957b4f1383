// Package embedded is the store that runs inside the agents. It uses hashicorp/raft over one TCP port per node, with
// the replicated state machine of package kv on top. It needs no separate server.
//
//	agent ── Store ─┬─ leader here ──▶ stamp, raft.Apply ──▶ log ──▶ kv.Machine (every node)
//	                ├─ leader elsewhere ──▶ RPC to it              │
//	                └─ no voter ──▶ RPC to any voter               └──▶ views, watches (local)
//
// In this package "leader" means the Raft leader. The member that holds the leader key is called the lock holder.
//
// Agents and witnesses use Open, and the command line uses Dial. The guarantees of writes and linearizable reads come
// from the log. A local view guarantees only its age. DESIGN.md gives the reasons for the design.
package embedded

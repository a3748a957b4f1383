// Package pgmgr manages the PostgreSQL server on this host.
//
//	agent ──▶ Manager ──┬─▶ keeper (start, stop, promote)         the postmaster's parent
//	                    ├─▶ SQL over libpq's protocol             monitoring, roles, slots, reload
//	                    ├─▶ PostgreSQL's own tools, as children   initdb, pg_basebackup, pg_rewind, …
//	                    └─▶ files of the data directory           configuration, signal files
//
// A file's name begins with its topic; DESIGN.md lists them. The packages restore, upgrade and retained build on a Manager.
// Other subpackages need none: pgconf for configuration files, pgdata for the formats of control, WAL, history and slot
// files, and pgproc for the server's processes.
//
// # Guarantees
//
//   - Operations are idempotent. Each checks the current state before it acts, so it is safe to call it again after
//     the caller, the host or the operation itself was interrupted.
//   - Operations honor their context. When it ends, they kill the tools that they started, and those tools' children.
//     Tools left over by a killed agent are killed by the next operation that needs the data directory.
//   - A data directory that an operation left incomplete is never started. A marker in the run directory flags it
//     until it is finished or re-created.
//   - "Stopped" means that no process of the data directory is left (safety rule S1).
//   - A directory with a valid cluster is wiped only if the caller explicitly allows it.
//   - Errors are of four classes (ErrRefused, ErrUnavailable, ErrUnknown, ErrBroken).
//   - Passwords appear in no command line, log or error, with one exception: PostgreSQL's own log shows a changed
//     primary_conninfo, which includes the password of the replication role's TLS key (SSLPassword).
//
// # What it does not do
//
// The package takes no decisions. The agent decides which member may be primary, which upstream to follow, and when to
// fall back from following to a rewind, or from a rewind to a clone. Two choices depend on facts that an operation
// finds only while it runs: the timeline that a standby is pinned to, and whether the primary holds catalog rows for the
// copy of a logical slot. The operation puts those facts to the pure package fsm/choice; see [RecordChoices].
//
// The package keeps no goroutine between calls. The caller runs at most one mutating operation at a time. Observe may
// run concurrently with it.
package pgmgr

// Package pooler makes PgBouncer follow the primary, and pauses its clients during a planned change of the primary.
//
//	agent ── Hub ◀── POST /pooler, kept open ── sidecar ──▶ the included file, the admin console
//	          notices: serving, not serving, hold ──▶ │
//	          ◀── reports: held                       └──▶ watchdog process, for the time of a pause
//
// A sidecar runs beside each PgBouncer and connects to every member. It therefore needs no port and no access to the
// store, and members learn the poolers by themselves. It pauses the pools when the leader asks. It resumes them when a member
// reports that it is the leader and serves, or at a time limit.
//
// PgBouncer has no such limit of its own. A note on disk passes a pause on to the next sidecar. If no sidecar starts, a
// watchdog process (the "guard") resumes the pools.
//
// Members remember the sidecars that have connected, so that the assessment can report a missing one. An ephemeral sidecar
// tells them not to miss it when it ends.
//
// A sidecar also makes PgBouncer forget the time zone and the like, when the primary has other defaults (defaults.go).
//
// The hub also serves the routers, on GET /router. Package link has the protocol, and the other end of both connections.
//
// This package never decides who leads. Only a planned stop waits for it, and only for a limited time.
package pooler

// Package link tells a process beside the applications which member is the primary. The PgBouncer sidecar and the router
// use it.
//
// Links keeps a connection to each member's REST API, on which the member sends a Notice whenever its state changes. A
// member that doesn't offer such a connection is polled. The Board collects the notices, and settles conflicting claims.
// The agent's end is pooler.Hub.
package link

// Package daemon runs the long-lived processes of the regent binary: the agent (RunAgent), the witness (RunWitness),
// the PgBouncer sidecar (RunPooler) and the router (RunRouter).
//
// For the agent it loads the configuration, opens the journal, the DCS and the keeper's socket, wires the parts in its
// subpackages together, and handles signals. One process may assemble the agent several times: after a DCS migration, a
// major upgrade or a restore, and when the re-execution of a new binary fails.
//
// It decides nothing about the cluster, which is fsm's job, and it knows nothing of the command line.
package daemon

// Package session is what all of the operator's commands share: the process's streams and clock (Env), the options that
// say where the cluster is (App), an open connection to its DCS (Session), the cluster as it was read (Cluster), calls to
// the members' REST API, prompts, tables, and errors with their exit codes.
//
// It parses no option, and owns no stream, no clock and no signal: it takes them in an Env, so that every command can be
// tested without a process.
package session

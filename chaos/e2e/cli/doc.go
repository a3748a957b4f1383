// Package cli has only tests. They run the operator's commands with the real binary, on real clusters of agents,
// keepers and PostgreSQL servers.
package cli

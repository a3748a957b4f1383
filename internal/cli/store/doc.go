// Package store has the commands that work on the DCS itself: raft, dcs and end-lease. It also deletes a cluster's keys,
// and what is left of one member, for the command remove.
package store

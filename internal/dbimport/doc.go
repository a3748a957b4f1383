// Package dbimport has `regent import`, which moves one database from another server into the cluster.
//
//	check ─▶ schema, rows, indexes ─▶ changes ─▶ compare ─▶ close the source ─▶ compare the rest ─▶ rename ─▶ clean up
//	         start.go, copy.go        follow.go  proof.go   cutover.go                              finish.go
//
// The copy is made in a database of its own, regent_import, which only superusers can reach. Its comment is the import's
// record, and its schema regent_import has the rest of the state. So the state fails over with the data, and any member can go
// on. Renaming that database is the one step that can't be undone. A failure before it opens the source again.
//
// The command copies the rows itself, in the snapshot of the slot. The subscription's own table synchronization would need the keys
// first, and a slot and a process for each table. The price is that an interruption repeats the copy.
//
// No step is trusted. The source never resends what the subscription has confirmed, even if a failover has lost it, and no position
// shows such a gap. So the cut-over compares the rows (proof.go), the rights (rights.go, roles.go) and the schema (schema.go).
//
// The texts of definitions differ between versions of PostgreSQL. So each side's schema is compared with what that side had when
// the copy began, and any change is refused.
package dbimport

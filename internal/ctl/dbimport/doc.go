// Package dbimport has `regent import`, which moves one database from another server into the cluster.
//
//	check ─▶ schema, small tables ─▶ large tables, changes ─▶ close the source ─▶ rename ─▶ clean up
//	         start.go                follow.go                cutover.go          finish.go
//
// The copy is made in a database of its own, regent_import, which only superusers can reach. Its comment is the import's
// record, and its schema regent_import has the rest of the state. So the state fails over with the data, and any member can go
// on. Renaming that database is the one step that can't be undone. A failure before it opens the source again.
//
// The subscription's own table synchronization survives everything, but costs a slot and a process for each table. So it gets
// only the large tables. The small ones are copied in the snapshot of the slot, and an interruption repeats that part.
//
// The source never resends what the subscription has confirmed, even if a failover has lost it. No position shows such a gap:
// keepalives advance the slot without any change, and the subscription resumes behind the gap. So after a change of the
// timeline the tables are compared, as verify.go describes.
//
// The texts of definitions differ between versions of PostgreSQL. So each side's schema is compared with what that side had when
// the copy began, and any change is refused.
package dbimport

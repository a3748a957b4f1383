// Package production makes a sandbox cluster behave like a production database: large, busy and archived. It also
// checks for losses that only such a database can have. See docs/dev/production-profile.md.
//
//	New ─▶ Configure ─▶ (the cluster is created) ─▶ Attach ─▶ (it is powered on) ─▶ Start
//	  then, for each script, sequence or trial (called a row here):
//	  Prepare ─▶ Begin ─▶ (the steps; Excuse before each fault) ─▶ (the cluster recovers) ─▶ Verify
//
// The disk is slow and the archive lags only between Begin and Verify, so that the work between two rows is fast. The
// package does only what a user would do to a cluster. The caller injects the faults.
package production

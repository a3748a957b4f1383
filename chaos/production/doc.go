// Package production makes a sandbox cluster behave like a database in production: large, busy and
// archived. It also checks what only such a database can lose. See docs/dev/production-profile.md.
//
//	New ─▶ Configure ─▶ (the cluster is made) ─▶ Attach ─▶ (it is powered on) ─▶ Start
//	  then, for each row, gust, sequence or trial:
//	  Prepare ─▶ Begin ─▶ (the steps; Excuse before each fault) ─▶ (the cluster heals) ─▶ Verify
//
// The disk is slow and the archive lags only from Begin to Verify, so that the work between two
// rows takes no longer than it must. The package does nothing to a cluster that a user wouldn't;
// faults are the caller's business.
package production

// Package procs has the process helpers of tests and sandboxes. It picks the user for PostgreSQL, prepares a second run
// as that user, runs background servers, and kills all processes that work in a directory.
package procs

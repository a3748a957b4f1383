// Package pgproc finds the processes of a PostgreSQL server in /proc, and tells what they
// are doing. It works while the server accepts no connections. It also finds the message in what a failed process has printed.
//
// A process may end at any moment, and a read can fail for lack of descriptors or memory. Most functions give empty values in both
// cases. So only Killed, and a function that returns an error, can show that a process is gone.
package pgproc

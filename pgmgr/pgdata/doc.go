// Package pgdata knows the formats of the files in a data directory: pg_control and pg_controldata's output, the names
// of WAL segments, the headers of WAL records, timeline history files, and the state of a replication slot.
//
// It needs no server, runs no process and writes no file. Functions that change a file's content do so in memory, and
// leave the writing to the caller.
package pgdata

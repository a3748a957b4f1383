package workload

import "time"

// ListOp is one operation on a list in the database, with its result. It is a read, or an append that returns the list.
type ListOp struct {
	// Client identifies the client, which runs one operation at a time.
	Client int
	// Key names the list. Append is the value to append, or 0 for a read.
	Key, Append int64
	// Unknown means that the outcome is unknown and Values is meaningless.
	Unknown bool
	// Values is the list that the operation returned.
	Values []int64
	// Node is the member that answered, and Conn the number of the client's connection. Replica means that the member was
	// in recovery.
	Node    string
	Conn    int
	Replica bool

	Sent, Answered time.Duration
}

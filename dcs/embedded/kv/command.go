package kv

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// Version is the version of the commands that this state machine understands. Every node answers a command of another
// version with Broken. Such a command changes nothing but the clock's term, so it cannot make the nodes of a mixed
// cluster diverge.
const Version = 1

// Op is what a command does.
type Op string

// The operations.
const (
	// OpGrant creates Lease with TTL. Repeating it under the same ID refreshes it.
	OpGrant Op = "grant"
	// OpRenew gives Lease its full TTL again, counted from the current clock.
	OpRenew Op = "renew"
	// OpRevoke ends Lease and deletes its keys.
	OpRevoke Op = "revoke"
	// OpTxn does Writes when all Guards hold.
	OpTxn Op = "txn"
	// OpTick only advances the clock, so that leases expire when there are no writes.
	OpTick Op = "tick"
	// OpRead returns the whole content.
	OpRead Op = "read"
)

// Command is one entry of the log. Its proposer fills in the operation. Only the raft leader that appends it fills in
// Term and Stamp.
type Command struct {
	V  int `json:"v"`
	Op Op  `json:"op"`
	// Term is the term that Stamp belongs to. Stamp is in nanoseconds since that term's origin.
	Term  uint64 `json:"term,omitempty"`
	Stamp int64  `json:"stamp,omitempty"`
	// Between is set in a tick. It is the nanoseconds from when the leader of Term last applied an entry to its origin.
	Between int64 `json:"between,omitempty"`
	// ID names one attempt of a caller, so that a retried grant isn't refused for
	// finding the lease that its first try created.
	ID     string         `json:"id,omitempty"`
	Lease  events.LeaseID `json:"lease,omitempty"`
	TTL    time.Duration  `json:"ttl,omitempty"`
	Guards []Guard        `json:"guards,omitempty"`
	Writes []Write        `json:"writes,omitempty"`
}

// Guard is dcs.Guard as the log keeps it: a value need not be UTF-8, so it is bytes.
type Guard struct {
	Key     string          `json:"k"`
	Absent  bool            `json:"absent,omitempty"`
	Version events.Revision `json:"ver,omitempty"`
	Value   *[]byte         `json:"val,omitempty"`
	Lease   events.LeaseID  `json:"lease,omitempty"`
}

// Write is dcs.Write as the log keeps it.
type Write struct {
	Key    string         `json:"k"`
	Value  []byte         `json:"val,omitempty"`
	Lease  events.LeaseID `json:"lease,omitempty"`
	Delete bool           `json:"del,omitempty"`
}

// TxnCommand makes a command of a transaction.
func TxnCommand(t dcs.Txn) Command {
	c := Command{V: Version, Op: OpTxn}
	for _, g := range t.Guards {
		guard := Guard{Key: g.Key, Absent: g.Absent, Version: g.Version, Lease: g.Lease}
		if g.Value != nil {
			guard.Value = new([]byte(*g.Value))
		}
		c.Guards = append(c.Guards, guard)
	}
	for _, w := range t.Writes {
		c.Writes = append(c.Writes, Write(w))
	}
	return c
}

func (c Command) txn() dcs.Txn {
	var t dcs.Txn
	for _, g := range c.Guards {
		guard := dcs.Guard{Key: g.Key, Absent: g.Absent, Version: g.Version, Lease: g.Lease}
		if g.Value != nil {
			guard.Value = new(string(*g.Value))
		}
		t.Guards = append(t.Guards, guard)
	}
	for _, w := range c.Writes {
		t.Writes = append(t.Writes, dcs.Write(w))
	}
	return t
}

// Repeatable reports whether the command is idempotent, so that a proposer may retry it when the outcome of the first
// try is unknown.
func (c Command) Repeatable() bool { return c.Op != OpTxn }

// Encode gives the command's bytes in the log.
func (c Command) Encode() ([]byte, error) {
	b, err := json.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("encode %s command: %w", c.Op, err)
	}
	return b, nil
}

// Class is how applying a command ended.
type Class string

// The classes of results.
const (
	// OK means that the command took effect.
	OK Class = "ok"
	// Refused means that a guard failed, or that the lease is gone. Nothing changed.
	Refused Class = "refused"
	// Broken means that no node of this version can apply the command. Nothing changed.
	Broken Class = "broken"
)

// Result is the result of a command. It is the same on every node.
type Result struct {
	Class Class  `json:"class"`
	Why   string `json:"why,omitempty"`
	// Revision is the revision after the command. For a transaction it is the revision of its writes.
	Revision events.Revision `json:"rev,omitempty"`
	// TTL and Keys of the lease, for grant and renew.
	TTL  time.Duration `json:"ttl,omitempty"`
	Keys []string      `json:"keys,omitempty"`
	// Content is set by OpRead: every key, sorted.
	Content []dcs.KV `json:"content,omitempty"`
}

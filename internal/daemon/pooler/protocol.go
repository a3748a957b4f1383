package pooler

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/pgregent/regent/events"
)

// Protocol is what the connection of POST /pooler is upgraded to: lines of JSON, in both directions. Each line has the
// whole state of its sender, so a new connection needs no history.
const Protocol = "regent-pooler"

const (
	beatEvery   = time.Second     // both sides resend their state this often
	idleTimeout = 5 * time.Second // after this long without a line, the other side counts as gone
)

// notice is what a member sends to a sidecar.
type notice struct {
	Scope string          `json:"scope"`
	Name  events.NodeName `json:"name"`
	// Serves is set if the member is the leader, its PostgreSQL is up at Host and Port, and no stop is planned.
	Serves   bool            `json:"serves,omitempty"`
	Host     string          `json:"host,omitempty"`
	Port     int             `json:"port,omitempty"`
	Timeline events.Timeline `json:"timeline,omitempty"`
	// Hold identifies a planned stop that waits for the pools to be paused.
	Hold string `json:"hold,omitempty"`
	// Members are the addresses of all members' REST APIs.
	Members []string `json:"members,omitempty"`
}

// report is what a sidecar sends to the members.
type report struct {
	Name string `json:"name"`
	// Drain is how long the sidecar waits for transactions to end.
	Drain time.Duration `json:"drain"`
	// Held is the last hold that the sidecar has finished handling.
	Held    string `json:"held,omitempty"`
	Trouble string `json:"trouble,omitempty"`
	// Scope is empty for an older sidecar.
	Scope string `json:"scope,omitempty"`
	// Retires is set if the sidecar ends and is not to be missed. The member answers by hanging up.
	Retires bool `json:"retires,omitempty"`
}

// receive passes each line to take, until the connection ends, times out, or delivers an invalid line. It closes the
// connection, which also ends a hanging write.
func receive[T any](conn io.ReadCloser, take func(T)) error {
	hangUp := func() { _ = conn.Close() } // there is nothing left to send
	defer hangUp()
	silence := time.AfterFunc(idleTimeout, hangUp)
	defer silence.Stop()
	lines := bufio.NewScanner(conn)
	for lines.Scan() {
		var line T
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil {
			return fmt.Errorf("read a line: %w", err)
		}
		silence.Reset(idleTimeout)
		take(line)
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("read a line: %w", err)
	}
	return io.EOF
}

// changeSignal wakes all goroutines that wait for a change. Its owner's lock guards it.
type changeSignal struct{ next chan struct{} }

func (b *changeSignal) rung() <-chan struct{} {
	if b.next == nil {
		b.next = make(chan struct{})
	}
	return b.next
}

func (b *changeSignal) ring() {
	if b.next != nil {
		close(b.next)
		b.next = nil
	}
}

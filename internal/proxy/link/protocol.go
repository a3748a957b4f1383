package link

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/pgregent/regent/events"
)

// Protocol is what the connections of POST /pooler and GET /router are upgraded to: lines of JSON, in both directions. Each
// line has the whole state of its sender, so a new connection needs no history.
const Protocol = "regent-pooler"

// The times of the protocol.
const (
	BeatEvery   = time.Second     // both sides resend their state this often
	IdleTimeout = 5 * time.Second // after this long without a line, the other side counts as gone
)

// Notice is what a member sends to a sidecar or router.
type Notice struct {
	Scope string          `json:"scope"`
	Name  events.NodeName `json:"name"`
	// Namespace is that of Kubernetes, or empty.
	Namespace string `json:"namespace,omitempty"`
	// Serves is set if the member is the leader, its PostgreSQL is up at Host and Port, and no stop is imminent.
	Serves   bool            `json:"serves,omitempty"`
	Host     string          `json:"host,omitempty"`
	Port     int             `json:"port,omitempty"`
	Timeline events.Timeline `json:"timeline,omitempty"`
	// Started tells one run of the serving postmaster from the next. It is empty if the agent can't log in.
	Started string `json:"started,omitempty"`
	// Standby is set if the member doesn't lead, its PostgreSQL is up in recovery at Host and Port, and no stop is planned.
	Standby bool `json:"standby,omitempty"`
	// Hold identifies a planned stop that waits for the pools to be paused.
	Hold string `json:"hold,omitempty"`
	// Defaults is a digest of the settings that PgBouncer caches from a pool's first login, or empty if they are not known.
	Defaults string `json:"defaults,omitempty"`
	// Evict is set while a request to disconnect a database's clients waits for the sidecars.
	Evict Eviction `json:"evict,omitzero"`
	// Members are the addresses of all members' REST APIs.
	Members []string `json:"members,omitempty"`
}

// Eviction asks to disconnect the clients of a database that another one has replaced.
type Eviction struct {
	ID       string `json:"id"`
	Database string `json:"database"`
}

// Report is what a sidecar or router sends to the members.
type Report struct {
	Name string `json:"name"`
	// Drain is how long the sidecar waits for transactions to end.
	Drain time.Duration `json:"drain"`
	// Held is the last hold that the sidecar has finished handling.
	Held    string `json:"held,omitempty"`
	Trouble string `json:"trouble,omitempty"`
	// Evicted is the ID of the last eviction that the sidecar has carried out.
	Evicted string `json:"evicted,omitempty"`
	// Scope is empty for an older sidecar.
	Scope string `json:"scope,omitempty"`
	// Retires is set if the sidecar ends and is not to be missed. The member answers by hanging up.
	Retires bool `json:"retires,omitempty"`
	// Ephemeral is set if a router is not to be missed, however it ends.
	Ephemeral bool `json:"ephemeral,omitempty"`
	// Router is not sent, because the route of the connection says it.
	Router bool `json:"-"`
}

// Receive passes each line to take, until the connection ends, times out, or delivers an invalid line. It closes the
// connection, which also ends a hanging write.
func Receive[T any](conn io.ReadCloser, take func(T)) error {
	hangUp := func() { _ = conn.Close() } // there is nothing left to send
	defer hangUp()
	silence := time.AfterFunc(IdleTimeout, hangUp)
	defer silence.Stop()
	lines := bufio.NewScanner(conn)
	for lines.Scan() {
		var line T
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil {
			return fmt.Errorf("read a line: %w", err)
		}
		silence.Reset(IdleTimeout)
		take(line)
	}
	if !silence.Stop() {
		return fmt.Errorf("it has sent nothing for %s", IdleTimeout)
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("read a line: %w", err)
	}
	return io.EOF
}

// Package remote connects `regent apply` to a host. It starts Regent there through the system's ssh, as root, and
// exchanges lines of JSON with it on the standard input and output. So no secret is on a command line or in a file.
//
// Both ends send heartbeats, and give up when the other is silent. A lost connection therefore ends the work on the host.
package remote

import (
	"encoding/json"
	"io"
	"sync"
	"time"
)

// Command is the hidden command that serves a connection.
const Command = "apply-host"

const (
	// greeting is followed by the protocol's version. What a login script prints before it is ignored.
	greeting = "regent apply protocol "
	// protocol grows when a release can no longer serve the requests of an earlier one, or needs new ones.
	protocol = 2

	// HeartbeatEvery is well below Silence.
	HeartbeatEvery = 3 * time.Second
	// Silence is how long either end waits for a heartbeat.
	Silence = 30 * time.Second
)

// message is one line. An empty one is a heartbeat.
type message struct {
	Request json.RawMessage `json:"request,omitempty"`
	// Out and Err are what the work has printed, in pieces of any size.
	Out string `json:"out,omitempty"`
	Err string `json:"err,omitempty"`
	// Reply or Error ends a request.
	Reply json.RawMessage `json:"reply,omitempty"`
	Error string          `json:"error,omitempty"`
}

// sender keeps the lines of several goroutines apart.
type sender struct {
	mu sync.Mutex
	to io.Writer
}

func (s *sender) send(m message) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return json.NewEncoder(s.to).Encode(m)
}

// beat sends heartbeats until done is closed, or the connection fails.
func (s *sender) beat(done <-chan struct{}) {
	tick := time.NewTicker(HeartbeatEvery)
	defer tick.Stop()
	for s.send(message{}) == nil {
		select {
		case <-done:
			return
		case <-tick.C:
		}
	}
}

package keeper

import (
	"encoding/json"
	"fmt"
	"path/filepath"
)

// Protocol is the version of the protocol that this package speaks. The keeper's binary may be older or newer than the
// agent's, because an agent is upgraded while the server runs. Both ends send their version when the agent attaches,
// and an end that cannot work with the other refuses then.
//
// Unknown fields are ignored. A new field that must not be ignored raises the version, and the client does not send it
// to an older keeper.
//
//   - 1: start, extend, promote, disarm, stop, fence, adopt, shutdown.
//   - 2: waivers (start, promote, disarm), Grant.Config, Grant.Watchdog and Status.Foreign.
//   - 3: the stop callback (OpPromise).
const Protocol = 3

// oldestProtocol is the oldest version that either end accepts from the other.
const oldestProtocol = 1

// CheckProtocol checks the other end's version, which is 0 if it sent none. It returns the version that both speak, or
// an error that says which end is too old.
func CheckProtocol(other int) (int, error) { return agree(other, oldestProtocol, Protocol) }

func agree(other, oldest, newest int) (int, error) {
	if other = max(other, 1); other < oldest {
		return 0, fmt.Errorf("it speaks version %d of the keeper's protocol, and this binary speaks %d to %d: upgrade the older one",
			other, oldest, newest)
	}
	return min(other, newest), nil
}

// SocketName is the keeper's socket in its run directory.
const SocketName = "keeper.sock"

// MaxSocketPath is the longest path that a Unix socket can have on Linux.
const MaxSocketPath = 107

// SocketPath returns the path of the keeper's socket, or an error that says what
// to do when the kernel can't take a path that long.
func SocketPath(runDir string) (string, error) {
	path := filepath.Join(runDir, SocketName)
	if len(path) > MaxSocketPath {
		return "", fmt.Errorf("socket path %s has %d bytes, but the kernel's limit is %d: choose a shorter run directory",
			path, len(path), MaxSocketPath)
	}
	return path, nil
}

// Op names a request of the protocol.
type Op string

// These are the requests. Each is one line of JSON (a Request), and is answered by one line (a Message with the same
// ID). Answers may come out of order: start, promote and adopt access files, and other requests do not wait for them.
const (
	// OpAttach makes this the connection that may send commands. Before that, a connection may only ask for the status.
	OpAttach   Op = "attach"
	OpStatus   Op = "status"
	OpStart    Op = "start"
	OpExtend   Op = "extend"
	OpPromote  Op = "promote"
	OpDisarm   Op = "disarm"
	OpStop     Op = "stop"
	OpPromise  Op = "promise"
	OpAdopt    Op = "adopt"
	OpShutdown Op = "shutdown"
)

// Request is one line from the client. Only the fields of its Op are read.
type Request struct {
	ID    uint64        `json:"id"` // chosen by the client, not 0
	Op    Op            `json:"op"`
	Start *StartRequest `json:"start,omitempty"`
	Grant *Grant        `json:"grant,omitempty"` // extend, promote
	// Waiver takes the deadline away (disarm).
	Waiver *Waiver `json:"waiver,omitempty"`
	// Command is the stop callback (OpPromise). The keeper runs it if the server stops while no agent is attached. nil means
	// none.
	Command *Command `json:"command,omitempty"`
	// Protocol is the client's version (attach).
	Protocol int      `json:"protocol,omitempty"`
	Mode     StopMode `json:"mode,omitempty"` // stop
	PID      int      `json:"pid,omitempty"`  // adopt
}

// Message is one line from the keeper: the answer to a request, or an event.
type Message struct {
	ID uint64 `json:"id,omitempty"` // 0: an event
	// Refused is the reason why the keeper rejected the request. Nothing has changed then, unless the operation's contract
	// says otherwise.
	Refused string  `json:"refused,omitempty"`
	Status  *Status `json:"status,omitempty"` // after the request, in every answer
	Event   *Event  `json:"event,omitempty"`
}

// Line encodes a Request or a Message as a line of the protocol.
func Line(v any) ([]byte, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("encode a line of the keeper's protocol: %w", err)
	}
	return append(b, '\n'), nil
}

// Package keeper is the agent's side of regent-keeper, the small process that is
// the parent of the postmaster: the protocol spoken over its Unix socket, and the
// client. The keeper itself is cmd/regent-keeper.
//
// The package and everything it imports must stay within the standard library and
// x/sys, because the keeper links it and has to stay small.
package keeper

import (
	"errors"
	"time"

	"github.com/pgregent/regent/events"
)

// Grant is the permission to accept writes until a deadline. It carries the DCS revision of the leader key, so that the
// keeper can refuse a late or reordered command from an earlier term as leader (safety rules S2, S3).
type Grant struct {
	Revision events.Revision `json:"revision"`
	// Deadline is D, the leader's local lease deadline, as an absolute time on CLOCK_BOOTTIME.
	Deadline events.Instant `json:"deadline"`
	// Budget is B: the keeper begins to stop the server at D−B.
	Budget time.Duration `json:"budget"`
	// Config is the revision of /config at which a linearizable read showed that fencing is wanted: the cluster is not
	// paused and fencing is not off (safety rule S11). A disarmed server is armed again only by a revision newer than the
	// Waiver's. So a renewal that was in flight when the pause began has no effect. 0 means unknown, which is enough for a
	// server that was never disarmed.
	Config events.Revision `json:"config,omitzero"`
	// Watchdog backs the grant with the kernel's watchdog. The zero value means no watchdog.
	Watchdog Watchdog `json:"watchdog,omitzero"`
}

// WaiverReason says why a server accepts writes without a deadline.
type WaiverReason string

// The reasons.
const (
	// WaivedPause means that the cluster is in maintenance mode (safety rule S11).
	WaivedPause WaiverReason = "pause"
	// WaivedFencingOff means that the setting regent.fencing is off. Two primaries are then possible.
	WaivedFencingOff WaiverReason = "fencing_off"
)

// Waiver is the permission to accept writes without a deadline. It lasts until a Grant based on newer configuration
// arms the server, or until the server is down. It survives a restart of the agent.
type Waiver struct {
	Reason WaiverReason `json:"reason"`
	// Config is the revision of /config, read linearizably, at which the reason applied. If the setting is in the agent's
	// local file, it is the revision that was current then. It is 0 only if there is no /config yet. The keeper refuses a
	// revision older than that of the waiver or grant in effect.
	Config events.Revision `json:"config"`
}

// Command is a command line with its environment and working directory.
type Command struct {
	Args []string `json:"args"` // the binary's path first
	Env  []string `json:"env,omitempty"`
	Dir  string   `json:"dir,omitempty"`
}

// StopMode is how a postmaster is asked to stop.
type StopMode string

// PostgreSQL's shutdown modes (its manual, section 19.5), and the keeper's own.
const (
	// StopFast sends SIGINT: sessions are ended, a shutdown checkpoint is written
	// and sent to the standbys.
	StopFast StopMode = "fast"
	// StopImmediate sends SIGQUIT: no checkpoint, crash recovery at the next start.
	StopImmediate StopMode = "immediate"
	// StopKill kills all processes of the server (safety rule S1).
	StopKill StopMode = "kill"
)

// StartRequest starts a postmaster. With a Grant it may become writable, and is
// armed before it is started. Without one it must be a standby (standby.signal is
// in place; the keeper checks).
type StartRequest struct {
	// Args is the command line, the executable's absolute path first.
	Args []string `json:"args"`
	// Env is the whole environment of the postmaster.
	Env []string `json:"env"`
	// LogFile receives the postmaster's stdout and stderr, appended.
	LogFile string `json:"log_file"`
	Grant   *Grant `json:"grant,omitempty"`
}

// Status is what the keeper knows.
type Status struct {
	KeeperPID int    `json:"keeper_pid"`
	Version   string `json:"version"`
	// Protocol is the version that the keeper speaks. Its binary may be older than the agent's. Keepers of protocol 1 do
	// not send it.
	Protocol int    `json:"protocol,omitempty"`
	DataDir  string `json:"data_dir"`
	// PID of the postmaster; 0 when none runs.
	PID int `json:"pid"`
	// Alive is true while any process of the data directory is left, also after the postmaster has exited, and also if the
	// keeper is not in charge of the process (S1). PostgreSQL in single-user mode does not count.
	Alive   bool           `json:"alive"`
	Started events.Instant `json:"started"`
	// Foreign is the pid of a postmaster that the keeper did not start and has not adopted (S5). If Alive is true and both
	// PID and Foreign are 0, processes without a postmaster are being killed.
	Foreign int `json:"foreign,omitempty"`
	// Adopted is true if the keeper is not the postmaster's parent (S5).
	Adopted bool `json:"adopted"`
	// Armed carries the grant in effect; nil when the server isn't armed.
	Armed *Grant `json:"armed,omitempty"`
	// Highest is the revision below which grants are refused, even while the server is not armed. Older keepers do not
	// send it.
	Highest events.Revision `json:"highest,omitempty"`
	// Waived says why the server runs without a deadline; nil when it was never
	// disarmed, or was armed since. A restarted agent learns of a pause here.
	Waived *Waiver `json:"waived,omitempty"`
	// Watchdog is the state of the watchdog that the grant asked for; nil if it asked for none.
	Watchdog *WatchdogState `json:"watchdog,omitempty"`
	// Fencing is true once fencing has begun. It cannot be canceled.
	Fencing bool `json:"fencing"`
	// LastExit describes how the previous server ended; nil if none has ended under this keeper.
	LastExit *Exit `json:"last_exit,omitempty"`
}

// Exit is the end of a whole server: no process of the data directory is left.
type Exit struct {
	PID  int            `json:"pid"`
	At   events.Instant `json:"at"`
	Code int            `json:"code"` // exit code; -1 when ended by a signal or unknown
	// Signal that ended the postmaster; 0 if none.
	Signal int `json:"signal"`
	// Ours is true if the agent requested the stop, or the keeper fenced the server.
	Ours bool `json:"ours"`
	// Fenced is true if the server was fenced because its deadline was not extended.
	Fenced bool `json:"fenced"`
	// Awaited is true if the keeper has waited for someone else to start the server again (S65).
	Awaited bool `json:"awaited,omitempty"`
}

// EventKind names an event that the keeper sends without being asked.
type EventKind string

// The keeper's events.
const (
	// PostmasterExited means that the postmaster is gone. Some of its children may still run.
	PostmasterExited EventKind = "postmaster_exited"
	// PostmasterReplaced means that the server was restarted from outside, and runs on under its deadline (S65).
	PostmasterReplaced EventKind = "postmaster_replaced"
	// ServerDown means that no process of the data directory is left. Only this counts as down (S1).
	ServerDown EventKind = "server_down"
	// FenceBegun means that the deadline was not extended, and the keeper is stopping the server.
	FenceBegun EventKind = "fence_begun"
	// FenceEscalated means that client backends survived a stage of the fence. Note names the next stage (S2).
	FenceEscalated EventKind = "fence_escalated"
	// Superseded means that a newer connection took over and this one is closed (S10).
	Superseded EventKind = "superseded"
)

// Event is a report that the keeper sends without being asked. A new connection first receives events for the server's
// current state (PostmasterExited, FenceBegun or ServerDown, marked Repeated), so nothing is lost between two
// connections. Exit.PID and Exit.At show whether the agent has seen the event before.
type Event struct {
	Kind EventKind      `json:"kind"`
	At   events.Instant `json:"at"`
	Exit *Exit          `json:"exit,omitempty"`
	Note string         `json:"note,omitempty"`
	// Repeated is true if the event happened before this connection was made.
	Repeated bool `json:"repeated,omitempty"`
}

// Error classes of the client, as everywhere: refused, unavailable, unknown.
var (
	// ErrRefused means that the keeper rejected the request, for example because the grant has expired, fencing has begun,
	// or a server is or is not running.
	ErrRefused = errors.New("refused by the keeper")
	// ErrUnavailable means that the keeper could not be reached. Nothing was sent.
	ErrUnavailable = errors.New("keeper unavailable")
	// ErrUnknown means that the command was sent and no answer came.
	ErrUnknown = errors.New("keeper outcome unknown")
)

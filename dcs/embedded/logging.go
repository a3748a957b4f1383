package embedded

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/pgregent/regent/events"
)

// raftLogger forwards the raft library's log to the agent's. That log is written for raft's developers. Its errors are
// mostly unreachable peers, many times a second, and become throttled warnings here. Everything else is logged at debug
// level. This package itself logs what operators need to know.
func raftLogger(log *throttle) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Level: hclog.Trace, Output: io.Discard})
	l.RegisterSink(sink{log})
	return l
}

type sink struct{ log *throttle }

// Accept implements hclog.SinkAdapter.
func (s sink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	// These messages are harmless. Both ends log the end of every connection. A missing entry is in a snapshot, which is
	// sent instead.
	ending := msg == "failed to get log" || msg == "failed to accept connection" || msg == "failed to decode incoming command" ||
		msg == "failed to flush response"
	if level >= hclog.Error && !ending {
		s.log.warn("raft: "+msg, "", args...)
		return
	}
	if s.log.logger.Enabled(context.Background(), slog.LevelDebug) {
		s.log.logger.Debug("raft: "+msg, args...)
	}
}

// throttle logs a repeated message less and less often. Once the message has stopped for a while, it is logged at once
// again.
type throttle struct {
	logger *slog.Logger
	now    func() events.Instant
	mu     sync.Mutex // guards told
	told   map[string]logState
}

// logState is the throttle's state for one message.
type logState struct {
	logged events.Instant
	asked  events.Instant // when it last occurred, logged or not
	gap    time.Duration  // until it may be logged again
}

const (
	throttleFirst = 10 * time.Second
	throttleMax   = time.Hour
	throttleQuiet = time.Minute // after this long without it, a message is logged at once again
)

func newThrottle(logger *slog.Logger, now func() events.Instant) *throttle {
	return &throttle{logger: logger, now: now, told: map[string]logState{}}
}

func (t *throttle) warn(msg, about string, args ...any) {
	if t.due(msg, about) {
		t.logger.Warn(msg, args...)
	}
}

func (t *throttle) info(msg, about string, args ...any) {
	if t.due(msg, about) {
		t.logger.Info(msg, args...)
	}
}

func (t *throttle) due(msg, about string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	now, key := t.now(), msg+"\x00"+about
	last, ok := t.told[key]
	if !ok || now.Sub(last.asked) > throttleQuiet {
		last.gap = 0
	}
	last.asked = now
	due := last.gap == 0 || now.Sub(last.logged) >= last.gap
	if due {
		last.logged, last.gap = now, min(max(throttleFirst, 6*last.gap), throttleMax)
	}
	if len(t.told) > 1000 { // only a safeguard: there are few distinct messages
		clear(t.told)
	}
	t.told[key] = last
	return due
}

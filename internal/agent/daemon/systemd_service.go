package daemon

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// systemdService reports the state of the agent's loop to the service manager. Only the loop calls its methods, except for
// Reloaded. A hanging loop therefore sends no keepalive, and systemd's watchdog ends the agent. The keeper then stops a
// primary when its lease ends.
type systemdService struct {
	n   *systemdNotifier
	log *slog.Logger
	// now is the agent's status, and told is what the service manager has received. The next datagram carries the
	// difference.
	now, told  serviceStatus
	unkillable bool   // the stop can't finish, because PostgreSQL's processes can't be killed
	failed     string // the last failure to send, logged once
	// reloaded is set while a SIGHUP has not been acknowledged.
	reloaded atomic.Bool
}

type serviceStatus struct {
	ready, stopping bool
	status          string
}

// newSystemdService returns the service of an agent that has not begun.
func newSystemdService(n *systemdNotifier, log *slog.Logger) *systemdService {
	return &systemdService{n: n, log: log}
}

const (
	// extendEvery is how often a running start or stop asks for more time. extend says how much.
	extendEvery = 5 * time.Second
	extend      = "EXTEND_TIMEOUT_USEC=60000000"
)

// Every returns how often the loop must call Beat, or zero for never. Beat also extends the timeout of a long start, so
// it is needed even without a watchdog.
func (s *systemdService) Every() time.Duration {
	switch {
	case !s.n.Listening():
		return 0
	case s.n.Watchdog == 0:
		return extendEvery
	default:
		return min(s.n.Watchdog/3, extendEvery)
	}
}

// Beat sends the loop's keepalive.
func (s *systemdService) Beat() {
	if s.now.ready && !s.now.stopping || s.unkillable {
		s.send("WATCHDOG=1")
		return
	}
	// Extend the timeout. Copying terabytes, a long recovery or a large checkpoint must not count as a hanging start or
	// stop.
	s.send("WATCHDOG=1", extend)
}

// Stepped reports the state after a step of the loop.
func (s *systemdService) Stepped(st *fsm.State) {
	s.now = serviceStatus{
		ready:    s.now.ready || joined(st),
		stopping: s.now.stopping || st.Shutdown != "" || st.Phase == fsm.Stopping,
		status:   st.Last.Status,
	}
	s.unkillable = st.Unkillable()
	s.send()
}

// Reloaded notes that a SIGHUP has been handled, with or without success. The loop's next step or keepalive acknowledges it.
// That waits for the end of the start, because the acknowledgement also says that the service is ready.
func (s *systemdService) Reloaded() { s.reloaded.Store(true) }

// joined reports whether the start is complete. It is when PostgreSQL is up in its role, or when a tick finds no
// operation running. In the second case the agent waits for the store, a leader or an operator. A script that starts
// the members one by one must not block then, because the agent may be waiting for the next member.
func joined(s *fsm.State) bool {
	if s.Postgres.State.Running && s.Postgres.State.Ready {
		return s.Phase == fsm.Leading || s.Phase == fsm.Following || s.Phase == fsm.Relaying && s.Postgres.State.Ready || s.Settings.Pause
	}
	return s.Last.Event == events.KindTick && !s.Last.Fired() && s.Op == nil && s.Phase != fsm.Bootstrapping
}

func (s *systemdService) send(assignments ...string) {
	if s.now.ready && !s.now.stopping && s.reloaded.Swap(false) && s.n.Reloaded() != nil {
		s.reloaded.Store(true)
	}
	if s.now.ready && !s.told.ready {
		assignments = append(assignments, "READY=1")
	}
	if s.now.stopping && !s.told.stopping {
		assignments = append(assignments, "STOPPING=1")
	}
	if s.now.status != s.told.status {
		assignments = append(assignments, "STATUS="+s.now.status)
	}
	if len(assignments) == 0 {
		return
	}
	switch err := s.n.Send(assignments...); {
	case err == nil:
		s.told, s.failed = s.now, ""
	case s.failed != err.Error():
		s.failed = err.Error()
		s.log.Warn("cannot send the agent's status to the service manager", "err", err)
	}
}

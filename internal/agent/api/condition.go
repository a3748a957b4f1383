package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/internal/agent/sensors"
	"github.com/pgregent/regent/internal/base/pyjson"
)

// condition is the member's state as one request sees it.
type condition struct {
	// state is the state machine's state, plus this request's own observation of PostgreSQL.
	state fsm.State
	now   events.Instant
	// recalled is the snapshot that the condition was derived from. It is nil if the request has made a probe of its own.
	// taken is an earlier request's probe, if that was used as well.
	recalled *fsm.State
	taken    *sensors.Query
	// live is set if PostgreSQL answered. Its answer is in state.
	live bool
	// stale is set if the state machine's last observation of PostgreSQL is overdue, or predates the last operation.
	stale bool
	word  string // the state, in Patroni's terms
	role  string
	// known is set if there is a view of the cluster, and the store has not been unreachable for longer than ttl.
	// Otherwise view is empty.
	known bool
	view  events.ClusterView
	mode  mode
}

// mode holds the cluster's modes according to the dynamic configuration.
type mode struct {
	paused bool
	// sync and quorum are the two kinds of synchronous mode; at most one is on.
	sync, quorum bool
	// standby is set in a standby cluster.
	standby bool
}

// modeOf reads the modes from a dynamic configuration. An unreadable setting counts as off.
func modeOf(raw json.RawMessage) mode {
	var c struct {
		Pause           any `json:"pause"`
		SynchronousMode any `json:"synchronous_mode"`
	}
	_ = json.Unmarshal(raw, &c) // a field of the wrong type leaves the others readable
	m := mode{paused: isOn(c.Pause), sync: isOn(c.SynchronousMode)}
	if word, ok := c.SynchronousMode.(string); ok {
		m.quorum = strings.EqualFold(word, "quorum")
	}
	if m.standby = events.SaysStandby(raw); m.standby {
		m.sync, m.quorum = false, false
	}
	return m
}

func isOn(decoded any) bool { return pyjson.String(fmt.Sprint(decoded)).IsOn() }

// modes remembers the last configuration that was read.
type modes struct{ last atomic.Pointer[modeRead] }

type modeRead struct {
	raw  json.RawMessage
	mode mode
}

func (m *modes) of(raw json.RawMessage) mode {
	last := m.last.Load()
	if last == nil || !bytes.Equal(last.raw, raw) {
		last = &modeRead{raw, modeOf(raw)}
		m.last.Store(last)
	}
	return last.mode
}

// fromSnapshot returns the member's condition as the state machine knows it, without asking PostgreSQL.
func (s *Server) fromSnapshot() (c condition) {
	c.fill(s.agent.Snapshot(), s.mono(), &s.modes)
	return c
}

func (c *condition) fill(snapshot *fsm.State, now events.Instant, known *modes) {
	c.state, c.now = *snapshot, now
	c.word, c.role = c.state.PostgresState(), c.state.Role()
	c.seeCluster(known)
}

// staleAfter is how much older than loop_wait the last probe of PostgreSQL may be. A probe of a hanging server takes
// longer than that.
const staleAfter = 2 * time.Second

// recall returns the member's condition according to the state machine's last probe of PostgreSQL.
func (s *Server) recall() (c condition) {
	c.recalled = s.agent.Snapshot()
	c.fill(c.recalled, s.mono(), &s.modes)
	p := &c.state.Postgres
	c.stale = !p.Known || p.At < p.After || c.now.Sub(p.At) > c.state.Settings.LoopWait+staleAfter
	if c.stale {
		c.unknownIfRunning()
		return c
	}
	c.goLive()
	return c
}

const (
	// probeTimeout is how long a request waits for PostgreSQL if its sender is in a hurry, or if the server is not known to work.
	// Members that compare WAL positions wait longer than that for each other (S16).
	probeTimeout = 250 * time.Millisecond
	// busyTimeout applies otherwise. It is less than restclient.Patient.
	busyTimeout = 800 * time.Millisecond
)

// look returns the member's condition from a new probe of PostgreSQL. If the server doesn't answer in time, the condition
// lacks its details.
func (s *Server) look(ctx context.Context) condition {
	seen := s.probe(ctx, s.patientTimeout())
	c := s.fromSnapshot() // after the wait, because the lease may have expired meanwhile
	c.takeIfCurrent(seen)
	return c
}

// patientTimeout is how long a request waits for PostgreSQL if its sender is in no hurry.
func (s *Server) patientTimeout() time.Duration {
	if state := s.agent.Snapshot(); state.Postgres.State.Ready && state.Stall.Hangs == "" {
		return busyTimeout
	}
	return probeTimeout
}

// probe returns a new observation of PostgreSQL, or nil if there is none in time.
func (s *Server) probe(ctx context.Context, timeout time.Duration) *sensors.Query {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	seen := s.opt.Vitals.Fresh(ctx)
	if state := s.agent.Snapshot(); seen != nil && seen.Began < state.Postgres.After && state.PostgresState() == "running" {
		// An operation has ended meanwhile (leaving the old upstream, for example), and the server is running.
		return s.opt.Vitals.Fresh(ctx)
	}
	return seen
}

// takeIfCurrent uses this request's probe, unless it predates an operation or a crash that the state machine knows
// about. seen may be nil.
func (c *condition) takeIfCurrent(seen *sensors.Query) {
	if seen == nil || seen.Began < c.state.Postgres.After {
		c.unknownIfRunning()
		return
	}
	c.take(seen)
}

// takeIfNewer uses a probe that was made for an earlier request, unless the state machine knows something newer. seen may be nil.
func (c *condition) takeIfNewer(seen *sensors.Query) {
	if p := &c.state.Postgres; seen != nil && seen.Ended > p.At && seen.Began >= p.After {
		c.take(seen)
		c.taken, p.At = seen, seen.Ended
	}
}

// take replaces the state machine's observation of PostgreSQL by a probe's.
func (c *condition) take(seen *sensors.Query) {
	before := c.state.Postgres
	c.state.Postgres.Known, c.state.Postgres.State = true, seen.State
	if !seen.State.Ready && seen.State.Running && c.word == "running" && before.State.PID == seen.State.PID {
		c.unknownIfRunning()
		c.live = false
		return
	}
	c.word, c.role = c.state.PostgresState(), c.state.Role()
	c.goLive()
}

// goLive uses the server's own answer, if there is one.
func (c *condition) goLive() {
	c.live = c.state.Postgres.State.Ready && (c.word == "running" || c.word == "starting" || c.word == "restarting")
	if c.live {
		c.role = c.liveRole()
		// The leader is at least as far as the stream shows, but publishes its position only once per loop_wait.
		if p := c.state.Postgres.State; p.Streaming {
			c.view.Status.Optime = max(c.view.Status.Optime, p.Received, p.UpstreamEnd)
		}
	}
}

// unknownIfRunning marks a server that is running but doesn't answer.
func (c *condition) unknownIfRunning() {
	if c.word == "running" {
		c.word = "unknown"
	}
}

// liveRole is the role that the server itself shows.
func (c *condition) liveRole() string {
	switch {
	case !c.state.Postgres.State.InRecovery:
		return "primary"
	case c.role == "demoted" && c.state.Phase == fsm.Relaying: // its last WAL is not archived yet
		return c.role
	case c.mode.standby && c.leads():
		return "standby_leader"
	default:
		return "replica"
	}
}

// seeCluster takes the view of the cluster, unless the store has been unreachable for a whole ttl. The view is too old
// to trust by then.
func (c *condition) seeCluster(known *modes) {
	st := c.state.Store
	silent := st.DownSince != 0 && c.now.Sub(st.DownSince) > c.state.Settings.TTL
	if c.known = st.Known && !silent; c.known {
		c.view = st.View
	}
	c.mode = known.of(c.view.Config.Raw)
	set := c.state.Settings
	if c.state.Configuration.Unusable != "" && !c.mode.standby { // the stored mode is not in effect
		c.mode.sync, c.mode.quorum = set.Sync, set.SyncQuorum
	}
	c.mode.standby = c.mode.standby || c.state.Phase == fsm.Relaying
	c.mode.paused = c.state.Settings.Pause
}

// leads reports whether the member holds the leader lease now, by its own clock.
//
// It is false during a bootstrap: the member takes the lock before its server exists, and clients must not be sent
// there until the roles are created. It is also false for a leader that is cut off, which may already have a successor.
func (c *condition) leads() bool {
	unfinished := c.state.Phase == fsm.Bootstrapping || c.state.Phase == fsm.Stopping && c.state.Boots.Why != ""
	return c.state.Leads(c.now) && !unfinished && !c.state.CutOff(c.now)
}

// unlocked reports whether no member is known to hold the leader lock.
func (c *condition) unlocked() bool { return !c.known || !c.view.Leader.Locked() }

// inSync reports whether the sync key lists this member as a synchronous standby.
func (c *condition) inSync() bool {
	return c.known && quorum.Synchronous(c.view.Sync, c.state.Self, c.mode.quorum)
}

// tags are the member's tags as published.
func (c *condition) tags() json.RawMessage {
	tags := c.state.Settings.Tags
	if c.state.Postgres.State.Hidden != "" {
		tags = c.state.Member().Tags // with nofailover
	}
	if len(tags.Raw) == 0 {
		return nil
	}
	return dcs.PublishedTags(tags.Raw)
}

// lastSeen is when the store last answered; 0 if never.
func (c *condition) lastSeen(wall time.Time) int64 {
	at := max(c.state.Store.Read, c.state.Store.At, c.state.Lease.Sent)
	if at == 0 {
		return 0
	}
	return wall.Add(at.Sub(c.now)).Unix()
}

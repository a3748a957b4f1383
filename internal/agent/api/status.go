package api

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent/sensors"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
)

// member answers GET /patroni, which always succeeds.
func (s *Server) member(ctx context.Context, r *request) *reply {
	if s.opt.Electing != nil && r.header.Get(restclient.HeaderElection) != "" {
		s.opt.Electing()
	}
	timeout := probeTimeout
	if !restclient.InHurry(r.header) {
		timeout = s.patientTimeout()
	}
	seen := s.probe(ctx, timeout)
	return inJSON(200, Status(s.agent.Snapshot(), s.mono(), seen, s.surroundings()))
}

// Surroundings are the facts in a member's status that come neither from the state machine nor from PostgreSQL.
type Surroundings struct {
	// Name, Scope, Version and Compat are those of Options.
	Name                   events.NodeName
	Scope, Version, Compat string
	Wall                   time.Time
	Progress               *pgmgr.Progress
	// Poolers has the state of each linked PgBouncer sidecar.
	Poolers map[string]string

	modes *modes // a cache; it may be nil
}

func (s *Server) surroundings() Surroundings {
	around := Surroundings{
		Name: s.opt.Name, Scope: s.opt.Scope, Version: s.opt.Version, Compat: s.opt.Compat,
		Wall: s.wall(), Progress: s.opt.Progress(), modes: &s.modes,
	}
	if s.opt.Poolers != nil {
		around.Poolers = s.opt.Poolers.Poolers()
	}
	return around
}

// Status returns the body of GET /patroni. seen is the probe of PostgreSQL that was made for the request, or nil if it took
// too long. Status is pure, and the members of the simulator in package fsm answer each other with it.
func Status(state *fsm.State, now events.Instant, seen *sensors.Query, around Surroundings) []byte {
	var c condition
	c.fill(state, now, cmp.Or(around.modes, new(modes)))
	c.takeIfCurrent(seen)
	return c.describe(around)
}

func (s *Server) describe(c *condition) []byte { return c.describe(s.surroundings()) }

// describe returns the body of GET /patroni and of the health checks. Other members compare WAL positions by it, so its
// keys and their order are Patroni's. Regent's own fields come last, under a key that Patroni ignores.
func (c *condition) describe(around Surroundings) []byte {
	var o object
	o.text("state", c.word)
	p := c.state.Postgres.State
	if c.live {
		o.textOrNull("postmaster_start_time", events.PythonTime(p.StartedAt))
	}
	o.text("role", config.Spell(c.role, around.Compat))
	if c.live {
		c.describeServer(&o)
	}
	o.flag("pause", c.state.HeedsPause())
	o.flag("cluster_unlocked", c.unlocked())
	o.flag("failsafe_mode_is_active", c.state.FailsafeActive(c.now))
	o.integer("dcs_last_seen", c.lastSeen(around.Wall))
	if tags := c.tags(); tags != nil {
		o.stored("tags", tags)
	}
	o.textIfAny("site", string(c.state.Settings.Site))
	o.textIfAny("database_system_identifier", string(p.Data.SystemID))
	o.flag("pending_restart", p.PendingRestart)
	if p.PendingRestart && p.PendingReason != nil && !config.OldWords(around.Compat) {
		o.stored("pending_restart_reason", p.PendingReason)
	}
	var who object
	who.text("version", fsm.PatroniVersion)
	who.text("scope", around.Scope)
	who.text("name", string(around.Name))
	o.mapping("patroni", &who)
	if r := scheduledRestart(&c.state); r != nil {
		o.mapping("scheduled_restart", r)
	}
	o.flag("watchdog_failed", p.Watchdog != "")
	own := c.describeSelf(around)
	o.mapping("regent", &own)
	return o.bytes()
}

// old reports whether Patroni 3.0.4 is emulated.
func (s *Server) old() bool { return config.OldWords(s.opt.Compat) }

// describeServer adds what only an answering PostgreSQL knows.
func (c *condition) describeServer(o *object) {
	p := c.state.Postgres.State
	o.integer("server_version", int64(p.ServerVersion))
	var xlog object
	if p.InRecovery {
		// Report the flushed position, because a switchover waits for it (safety rule S15). If nothing has been streamed yet,
		// report the replayed position.
		xlog.unsigned("received_location", uint64(cmp.Or(p.Received, p.Replayed)))
		xlog.unsigned("replayed_location", uint64(p.Replayed))
		xlog.textOrNull("replayed_timestamp", events.PythonTime(p.ReplayedAt))
		xlog.boolean("paused", p.ReplayPaused)
	} else {
		xlog.unsigned("location", uint64(p.Position))
	}
	o.mapping("xlog", &xlog)
	if c.role == "replica" && c.inSync() {
		o.flag("sync_standby", c.mode.sync)
		o.flag("quorum_standby", c.mode.quorum)
	}
	o.unsigned("timeline", uint64(p.Timeline))
	o.textIfAny("replication_state", c.state.ReplicationState())
	if len(p.Standbys) > 0 {
		rows := make([][]byte, 0, len(p.Standbys))
		for _, row := range p.Standbys {
			rows = append(rows, describeStandby(row))
		}
		o.list("replication", rows)
	}
}

func describeStandby(row events.StandbyState) []byte {
	var o object
	o.text("usename", row.User)
	o.text("application_name", string(row.Name))
	o.textOrNull("client_addr", row.Addr)
	o.text("state", row.State)
	o.text("sync_state", row.SyncState)
	o.integer("sync_priority", int64(row.SyncPriority))
	return o.bytes()
}

// describeSelf returns Regent's own fields.
func (c *condition) describeSelf(around Surroundings) object {
	var o object
	st := &c.state
	o.text("version", around.Version)
	o.text("phase", string(st.Phase))
	o.text("status", st.Last.Status)
	o.text("rule", st.Last.Reason.Rule)
	o.text("reason", st.Last.Reason.Text)
	ttl := cmp.Or(st.Lease.TTL, st.Settings.TTL)
	// This is B of safety rule S2: how long before the local lease deadline the server is stopped. The JSON name "belief"
	// means that deadline.
	o.integer("stop_budget_ms", events.StopBudget(ttl).Milliseconds())
	if c.leads() {
		o.integer("belief_left_ms", st.BeliefEnd().Sub(c.now).Milliseconds())
	}
	if p := st.Postgres.State; !p.Ready && p.Data.Content == events.DataCluster {
		// The leader race waits for a member that has more WAL than the others. A server that is down can't be asked, so its
		// position is reported here.
		lsn, timeline := p.Data.End()
		o.unsigned("down_at", uint64(lsn))
		o.unsigned("down_timeline", uint64(timeline))
		o.flag("down_exact", !p.Running && p.Data.ControlState == "shut down")
		o.textIfAny("yields", st.Yields)
	}
	o.flag("replaying", st.Postgres.State.Replaying)
	o.textIfAny("replay_blocked_by", st.Postgres.State.ReplayBlockedBy)
	o.textIfAny("stalled", st.Stall.Why)
	if at := st.Detached(); at != nil && c.live {
		o.unsigned("detached", uint64(*at))
		o.flag("own_timeline", st.VotesFromOwnTimeline())
	}
	if fork := st.LeftHistoryAt(); fork != 0 {
		o.unsigned("left_history_at", uint64(fork))
	}
	describeTrust(&o, st)
	o.flag("restart_due", st.RestartDue())
	o.flag("reinit_due", st.Rejoin.Reinit || st.Relay.Reinit)
	o.textIfAny("reinit_refused", st.ReinitRefused)
	o.flag("retrying", retrying(st))
	o.flag("calling", st.Calling())
	if p := around.Progress; p != nil {
		raw, _ := json.Marshal(p) // it has only strings and numbers
		o.stored("progress", raw)
	}
	o.text("fencing", fencing(st))
	describePoolers(&o, around.Poolers)
	if since := st.Store.DownSince; since != 0 {
		o.integer("store_unreachable_since", around.Wall.Add(since.Sub(c.now)).Unix())
	}
	o.textIfAny("watchdog", st.Postgres.State.Watchdog)
	o.textIfAny("login_fails", st.Postgres.State.LoginFails)
	o.textIfAny("journal_degraded", st.Journal)
	return o
}

// retrying reports whether the last decision is to try again to start, rewind or copy the data, after that has failed.
func retrying(st *fsm.State) bool {
	rule := st.Last.Reason.Rule
	return strings.HasSuffix(rule, "/pause-after-failure") || rule == "relaying/reinitialize" && st.Relay.Failed != ""
}

// describeTrust adds what other members need to check the sync key and the member key against this one.
func describeTrust(o *object, st *fsm.State) {
	o.textIfAny("data_id", string(st.Postgres.State.Data.ID))
	if term := st.Term(); term != 0 {
		o.unsigned("term", term)
	}
	if seen := st.SyncSeen(); seen != 0 {
		o.unsigned("sync_seen", uint64(seen))
	}
	o.textIfAny("arrived", st.StoreEpoch())
	o.textIfAny("dcs_path", st.Path)
	o.text("lease_digest", scrub.Digest(st.Lease.ID))
}

// scheduledRestart describes the scheduled restart, or returns nil if there is none.
func scheduledRestart(st *fsm.State) *object {
	r := st.Schedule
	if r == nil {
		return nil
	}
	var o object
	o.text("schedule", r.At)
	o.textIfAny("role", r.Role)
	o.textIfAny("postgres_version", r.Version)
	o.flag("restart_pending", r.Pending)
	if r.Timeout > 0 {
		o.integer("timeout", int64(r.Timeout/time.Second))
	}
	return &o
}

// fencing says what would stop this member's PostgreSQL in time:
//   - "armed": the keeper, at the deadline.
//   - "ready": the keeper, but there is nothing to fence.
//   - "adopted": the keeper, which didn't start the server, so there is no exit status or death signal (S5).
//   - "stopping": it is being stopped.
//   - "lost": nothing, because there is no keeper at the moment.
//   - "paused": nothing, because maintenance mode is on (S11).
//   - "off": nothing, because fencing is turned off.
func fencing(st *fsm.State) string {
	switch {
	case st.Settings.FencingOff:
		return "off"
	case st.Unfenced() == events.WaivedPause:
		return "paused"
	case !st.Keeper.Up:
		return "lost"
	case st.Keeper.Fencing:
		return "stopping"
	case st.Keeper.Adopted && st.Postgres.State.Running:
		return "adopted"
	case st.Keeper.Armed:
		return "armed"
	default:
		return "ready"
	}
}

package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// reload answers POST /reload once the file has been read. The changes are applied afterwards.
func (s *Server) reload(context.Context, *request) *reply {
	if err := s.opt.Reload(); err != nil {
		return inText(http.StatusUnprocessableEntity, "the configuration in effect stays: "+err.Error())
	}
	text := "reload scheduled"
	if s.opt.Waiting != nil {
		if waiting := s.opt.Waiting(); len(waiting) > 0 {
			text += restclient.ReplyAwaitsAgentRestart + strings.Join(waiting, ", ")
		}
	}
	return inText(http.StatusAccepted, text)
}

// restart answers POST /restart once PostgreSQL is up again, or the restart has failed. A scheduled restart is answered
// at once.
func (s *Server) restart(ctx context.Context, r *request) *reply {
	filters, _, refusal := r.mapping(true)
	if refusal != nil {
		return refusal
	}
	calm, done := context.WithTimeout(ctx, calmWithin)
	defer done()
	var c condition
	if slices.ContainsFunc(filters, func(f field) bool { return f.key == "schedule" }) {
		c = s.look(ctx)
	} else {
		c = s.probeWhenCalm(ctx, calm)
	}
	w, refusal := s.readRestart(filters, &c)
	if refusal != nil {
		return refusal
	}
	id := requestID("restart")
	s.log.Info("received a restart request", "client", r.conn.RemoteAddr().String())
	if w.schedule != nil {
		w.schedule.Timeout, w.schedule.StartedAt = w.timeout, c.state.Postgres.State.StartedAt
		return s.scheduleRestart(ctx, id, *w.schedule)
	}
	failed := func(text string) *reply { return inText(http.StatusServiceUnavailable, text) }
	if !w.satisfied {
		return failed(restclient.ReplyConditionsUnmet)
	}
	if text := refuseRestart(&c); text != "" {
		return failed(text)
	}
	if c.live && s.opt.TryLogin != nil {
		if why := s.opt.TryLogin(ctx); why != "" {
			return failed("restart refused, because the agent could not log in afterwards: " + why +
				". Correct that and reload. " + restartAnyway)
		}
	}
	return s.restartNow(ctx, calm, id, w.timeout, c.state.Settings.PrimaryStartTimeout)
}

// refuseRestart returns why PostgreSQL can't be restarted now, or "".
func refuseRestart(c *condition) string {
	switch {
	case c.state.Op != nil || c.state.Phase == fsm.Restarting:
		return underWay(&c.state) + restclient.ReplyInProgress
	case c.state.Startable(): // it is stopped in maintenance mode, and the state machine starts it
	case !c.live && c.state.Postgres.State.Refused:
		return "the agent can't use PostgreSQL: " + c.state.Postgres.State.Why + ". " + restartAnyway
	case !c.live:
		return "postgres is still starting"
	case c.state.Phase != fsm.Leading && c.state.Phase != fsm.Following && c.state.Phase != fsm.Relaying:
		// The state machine would keep the request until it can act on it. That may be long after the operator was told that
		// nothing happened.
		return restclient.ReplyRestartFailed
	}
	return ""
}

const restartAnyway = "To restart it anyway, restart the agent; on the primary that causes a switchover"

// restartNow passes a checked request to the state machine, and waits for the outcome.
func (s *Server) restartNow(ctx, calm context.Context, id string, timeout, startTimeout time.Duration) *reply {
	failed := func(text string) *reply { return inText(http.StatusServiceUnavailable, text) }
	limit := max(startTimeout, time.Minute) + 2*time.Minute
	if timeout > 0 {
		limit = timeout + time.Minute // for the stop before it
	}
	ctx, cancel := s.whileWorking(ctx, limit)
	defer cancel()
	ok, text, err := s.opt.Ask(ctx, id, events.RestartRequested{ID: id, Timeout: timeout})
	refused := func() bool { return strings.Contains(text, events.WhyNoRestart) }
	for try := 1; err == nil && !ok && refused() && brieflyBusy(s.agent.Snapshot()) && calm.Err() == nil; try++ {
		// A short operation has started meanwhile, and the state machine refuses what it can't do at once. A restart that was
		// carried out is never repeated.
		s.awaitCalm(calm)
		again := id + "-" + strconv.Itoa(try)
		ok, text, err = s.opt.Ask(ctx, again, events.RestartRequested{ID: again, Timeout: timeout})
	}
	switch {
	case err != nil && ctx.Err() == nil:
		return failed(restclient.ReplyRestartFailed)
	case err != nil:
		return failed("postgres is still starting")
	case !ok:
		return failed(text)
	default:
		return inText(http.StatusOK, "restarted successfully")
	}
}

// whileWorking returns a context that ends when no stop or recovery has made progress for the limit.
func (s *Server) whileWorking(ctx context.Context, limit time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		defer cancel()
		timeout := time.NewTimer(limit)
		defer timeout.Stop()
		for {
			changed := s.agent.Changed()
			if st := s.agent.Snapshot(); stopsPrimary(st) || st.Postgres.State.Advancing {
				timeout.Reset(limit)
			}
			select {
			case <-changed:
			case <-timeout.C:
				return
			case <-ctx.Done():
				return
			}
		}
	})
	return ctx, func() { cancel(); watching.Wait() }
}

// calmWithin is how long a restart waits for short operations on PostgreSQL to end.
const calmWithin = 30 * time.Second

// probeWhenCalm probes PostgreSQL once no short operation is running, or calm has ended. It repeats the probe if
// another such operation has started meanwhile.
func (s *Server) probeWhenCalm(ctx, calm context.Context) condition {
	for {
		s.awaitCalm(calm)
		if c := s.look(ctx); c.state.Op == nil || !brieflyBusy(&c.state) || calm.Err() != nil {
			return c
		}
	}
}

// awaitCalm waits until no short operation is running, or ctx ends. For example, after a restart of the leader its
// replicas compare their timeline history with it.
func (s *Server) awaitCalm(ctx context.Context) {
	s.waitForState(ctx, calmWithin, func(st *fsm.State) bool { return !brieflyBusy(st) })
}

// brieflyBusy reports whether the member is busy with something that takes only moments, and is no reason to refuse a
// restart.
func brieflyBusy(st *fsm.State) bool {
	if st.Op == nil {
		found := st.Phase == fsm.Init || st.Phase == fsm.Joining // the agent has just started, and its server is already running
		return found && !st.Postgres.Known || (found || st.Phase == fsm.Rejoining && !st.Rejoin.Reinit) && st.Postgres.State.Ready
	}
	switch st.Op.Kind {
	case (fsm.Judge{}).Kind(), (fsm.Follow{}).Kind(), (fsm.Configure{}).Kind(), (fsm.SetSyncNames{}).Kind(),
		(fsm.StartStandby{}).Kind(), (fsm.RestartStandby{}).Kind():
		return st.Phase != fsm.Restarting
	default:
		return false
	}
}

// scheduleRestart passes a scheduled restart to the state machine, which keeps at most one.
func (s *Server) scheduleRestart(ctx context.Context, id string, at events.RestartSchedule) *reply {
	ctx, cancel := context.WithTimeout(ctx, s.storeTimeout())
	defer cancel()
	ok, text, err := s.opt.Ask(ctx, id, events.RestartRequested{ID: id, Schedule: &at})
	switch {
	case err != nil:
		return inText(http.StatusServiceUnavailable, restclient.ReplyRestartFailed)
	case ok:
		return inText(http.StatusAccepted, "Restart scheduled")
	default:
		return inText(http.StatusConflict, text)
	}
}

// unscheduleRestart answers DELETE /restart.
func (s *Server) unscheduleRestart(ctx context.Context, _ *request) *reply {
	id := requestID("unschedule")
	ctx, cancel := context.WithTimeout(ctx, s.storeTimeout())
	defer cancel()
	ok, text, err := s.opt.Ask(ctx, id, events.RestartWithdrawn{ID: id})
	switch {
	case err != nil:
		return pageSaying(http.StatusServiceUnavailable, "The agent did not answer")
	case ok:
		return inText(http.StatusOK, text)
	default:
		return inText(http.StatusNotFound, text)
	}
}

// reinitialize answers POST /reinitialize as soon as the state machine has accepted it. The member's state shows the
// progress.
func (s *Server) reinitialize(ctx context.Context, r *request) *reply {
	body, _, refusal := r.mapping(true)
	if refusal != nil {
		return refusal
	}
	id := requestID("reinitialize")
	ev := events.ReinitRequested{ID: id}
	for _, f := range body {
		switch f.key {
		case "force":
			ev.Force = truthy(f.value)
		case "from_leader", "from-leader":
			ev.FromLeader = truthy(f.value)
		}
	}
	s.log.Info("received a reinitialize request", "client", r.conn.RemoteAddr().String(), "force", ev.Force)
	if err := s.checkCopy(ctx, ev); err != nil {
		return inText(http.StatusServiceUnavailable, err.Error())
	}
	ctx, cancel := context.WithTimeout(ctx, s.storeTimeout())
	defer cancel()
	ok, text, err := s.opt.Ask(ctx, id, ev)
	switch {
	case err != nil:
		return inText(http.StatusServiceUnavailable, "reinitialize failed")
	case ok:
		return inText(http.StatusOK, text)
	default:
		return inText(http.StatusServiceUnavailable, text)
	}
}

// copyCheckWithin bounds checkCopy.
const copyCheckWithin = 5 * time.Second

// checkCopy finds what would prevent the copy, before PostgreSQL is stopped. The copy checks again before it removes anything.
// A member whose server is down may as well wait for a source that doesn't answer.
func (s *Server) checkCopy(ctx context.Context, ev events.ReinitRequested) error {
	st := s.agent.Snapshot()
	source := st.ReinitSource(ev)
	if source == nil || s.opt.CheckClone == nil || st.Phase == fsm.Cloning {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, copyCheckWithin)
	defer cancel()
	switch err := s.opt.CheckClone(ctx, *source, pgmgr.CloneOptions{Replace: true, Cause: st.ReinitCause(), Direct: ev.FromLeader}); {
	case err != nil && st.Postgres.State.Running:
		return fmt.Errorf("reinitialize refused, and PostgreSQL keeps running, because no copy could be made: %w", err)
	case pgmgr.ClassOf(err) == events.Refused:
		return fmt.Errorf("reinitialize refused, because no copy could be made: %w", err)
	}
	return nil
}

// underWay returns Patroni's name for the running operation.
func underWay(st *fsm.State) string {
	if st.Op == nil || st.Phase == fsm.Restarting {
		return "restart"
	}
	switch st.Op.Kind {
	case (fsm.Promote{}).Kind():
		return "promote"
	case (fsm.Clone{}).Kind():
		return "reinitialize"
	case (fsm.Rewind{}).Kind():
		return "pg_rewind"
	case (fsm.Bootstrap{}).Kind(), (fsm.PostBootstrap{}).Kind():
		return "bootstrap"
	default:
		return st.Op.Kind
	}
}

// restartRequest is the parsed body of POST /restart.
type restartRequest struct {
	// satisfied is set if this member meets the conditions now.
	satisfied bool
	timeout   time.Duration
	schedule  *events.RestartSchedule // nil: now
}

// readRestart reads the conditions in the order in which they were written. The conditions of a scheduled restart are
// checked when it is due.
func (s *Server) readRestart(filters fields, c *condition) (w restartRequest, refusal *reply) {
	w.satisfied = true
	at := events.RestartSchedule{}
	for _, f := range filters {
		ok := true
		switch f.key {
		case "schedule":
			text, _ := filters.text("schedule")
			if c.mode.paused {
				return w, inText(http.StatusInternalServerError, "Can't schedule restart in the paused state")
			}
			var when time.Time
			if when, refusal = s.readSchedule(text, "restart"); refusal == nil {
				at.At, at.Wall = pyfmt.ISOTime(when), when.UnixNano()
				w.schedule = &at
			}
		case "restart_pending":
			at.Pending = truthy(f.value)
			ok = !at.Pending || c.state.Postgres.State.PendingRestart
		case "role":
			at.Role, ok, refusal = s.checkRole(filters, c)
		case "postgres_version":
			at.Version = plainText(f.value)
			at.OlderThan, ok, refusal = checkOlder(at.Version, c)
		case "timeout":
			w.timeout, refusal = readTimeout(f.value)
		default:
			refusal = inText(http.StatusBadRequest, "Unknown filter for the scheduled restart: "+f.key)
		}
		if refusal != nil {
			return w, refusal
		}
		w.satisfied = w.satisfied && ok
	}
	return w, nil
}

func (s *Server) checkRole(filters fields, c *condition) (role string, ok bool, refusal *reply) {
	want, ok := filters.text("role")
	if s.old() {
		if !ok || (want != "primary" && want != "master" && want != "replica") {
			return "", false, inText(http.StatusBadRequest, "PostgreSQL role should be either primary or replica")
		}
		if want == "master" {
			want = "primary"
		}
	} else if !ok || (want != "primary" && want != "standby_leader" && want != "replica") {
		return "", false, inText(http.StatusBadRequest, "PostgreSQL role should be either primary, standby_leader, or replica")
	}
	return want, want == c.role, nil
}

// checkOlder parses a version, and reports whether the running server is older.
func checkOlder(text string, c *condition) (version int, ok bool, refusal *reply) {
	version, ok = pgconf.ParseVersion(text)
	if !ok {
		return 0, false, inText(http.StatusBadRequest, "Invalid PostgreSQL version format: X.Y or X.Y.Z is accepted: "+text)
	}
	return version, c.state.Postgres.State.ServerVersion < version, nil
}

// readTimeout reads seconds, as a number or as text, which may have one of PostgreSQL's units.
func readTimeout(value json.RawMessage) (time.Duration, *reply) {
	text := strings.TrimSpace(plainText(value))
	end := strings.LastIndexAny(text, "0123456789.") + 1
	n, err := strconv.ParseFloat(text[:end], 64)
	n *= map[string]float64{"us": 1e-6, "ms": 1e-3, "": 1, "s": 1, "min": 60, "h": 3600, "d": 86400}[strings.TrimSpace(text[end:])]
	if err != nil || n <= 0 || n > 1e9 {
		return 0, inText(http.StatusBadRequest, "Timeout should be a positive number of seconds")
	}
	return time.Duration(n * float64(time.Second)), nil
}

// plainText returns a JSON scalar without quotes.
func plainText(value json.RawMessage) string {
	var text string
	if json.Unmarshal(value, &text) == nil {
		return text
	}
	return string(value)
}

// truthy applies Python's truth test, which clients rely on.
func truthy(value json.RawMessage) bool {
	if json.Unmarshal(value, new(any)) != nil { // also for a number that is out of range
		return false
	}
	v, _ := pyjson.Parse(value)
	return v.Truthy()
}

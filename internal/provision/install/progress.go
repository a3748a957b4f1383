package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/provision/plan"
)

const (
	pollEvery = 300 * time.Millisecond
	// troubleWait is how long a problem may last before join reports it. Work that makes progress has no time limit.
	// It outlasts the minute between an agent's attempts, so that join reports no failure from before a repair.
	troubleWait = 75 * time.Second
)

// watch is a wait for the host's role.
type watch struct {
	*join
	config *config.Config
	store  dcs.Store
	// pid is the unit's process when the wait began.
	pid string
	// begun is from before the unit was started.
	begun time.Time
	// said has the lines that were printed, and replayed is from the member's previous report.
	said     []string
	replayed events.LSN
	// relays is set if it is the leader of a standby cluster.
	relays bool
}

func (w *watch) close() {
	if w.store != nil {
		_ = w.store.Close() // all calls have ended
	}
}

// await waits until the member leads or streams, and has its vote. It returns false if other voters have yet to join, or
// if maintenance mode keeps the agent from getting there.
func (w *watch) await(ctx context.Context) (ready bool, err error) {
	j := w.join
	for p := (troubleTimeout{fine: time.Now()}); ; {
		if unitProperty(ctx, j.unit(), "MainPID") != w.pid && ctx.Err() == nil {
			return false, j.failed(ctx, w.begun, fmt.Errorf("%s has ended", j.unit()))
		}
		view, trouble := w.view(ctx)
		if trouble != nil && w.lacksVoters(ctx) {
			return false, nil
		}
		if trouble == nil {
			ready, trouble = w.look(ctx, view)
		}
		switch {
		case ready:
			return true, w.finish(ctx)
		case errors.Is(trouble, errPaused):
			j.app.Errorf("Warning: %s neither leads nor streams, and %v.\n", j.For, trouble)
			return false, nil
		case p.endsWith(trouble, time.Now()):
			return false, j.withLog(ctx, trouble)
		}
		if err := routines.Wait(ctx, pollEvery); err != nil {
			j.app.Errorf("\nThe agent goes on. To watch it again, repeat the command.\n")
			return false, err
		}
	}
}

// failedAttempt is a trouble that the agent reports only between its attempts.
type failedAttempt struct{ error }

// troubleTimeout has the last moment without trouble, and the first one with a failedAttempt.
type troubleTimeout struct{ fine, failing time.Time }

// endsWith reports whether a trouble has lasted too long. Another attempt that fails too doesn't interrupt it.
func (p *troubleTimeout) endsWith(trouble error, now time.Time) bool {
	failed := errors.As(trouble, new(failedAttempt))
	switch {
	case trouble == nil:
		p.fine = now
	case failed && p.failing.IsZero():
		p.failing = now
	}
	return now.Sub(p.fine) > troubleWait || failed && now.Sub(p.failing) > troubleWait
}

func (w *watch) view(ctx context.Context) (events.ClusterView, error) {
	if w.store == nil { // a witness that has just been started may not listen yet
		store, err := w.app.OpenConfig(ctx, w.config, w.config.Scope)
		if err != nil {
			return events.ClusterView{}, err
		}
		w.store = store
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	v, err := w.store.View(ctx, dcs.Linearizable)
	if err != nil {
		return events.ClusterView{}, fmt.Errorf("read the DCS: %w", err)
	}
	return dcs.Decode(v), nil
}

// lacksVoters names the voters that can't be reached, if this host runs and the store has never worked for it.
func (w *watch) lacksVoters(ctx context.Context) bool {
	if w.record.Host.Voted || w.hasData() || len(w.Cluster.Voters()) == 0 || !w.listens(ctx, w.Host()) {
		return false
	}
	missing := slices.DeleteFunc(w.Cluster.Voters(), func(h plan.Host) bool { return w.listens(ctx, h) })
	switch {
	case len(missing) == 0 || ctx.Err() != nil:
		return false
	case w.driven:
		w.app.Printf("%s is ready, and waits for %s.\n", w.For, plan.Names(missing))
	case w.facts.Creates:
		w.app.Printf("%s is ready, and waits for %s. Run `regent join` there, and then here again: until then, applications cannot connect.\n",
			w.For, plan.Names(missing))
	default:
		w.app.Printf("%s is ready, and waits for %s. Run `regent join` there. If you have, open the port %d between the hosts.\n",
			w.For, plan.Names(missing), w.Cluster.Ports.Raft)
	}
	return true
}

// look prints what the member is doing. trouble is set unless it is ready, or on its way.
func (w *watch) look(ctx context.Context, view events.ClusterView) (ready bool, trouble error) {
	if !w.IsMember() {
		return true, nil
	}
	reports := w.app.Survey(ctx, w.config, []events.Member{{Name: w.config.Name, APIURL: w.config.REST.URL()}})
	if len(reports) == 0 {
		return false, errors.New("the agent cannot be asked")
	}
	r := reports[0]
	if r.Unreachable != "" {
		return false, fmt.Errorf("the agent does not answer: %s", r.Unreachable)
	}
	if r.Answers && (r.Phase == fsm.Leading || r.Phase == fsm.Relaying || r.Phase == fsm.Following && (r.Streaming || r.Key.Tags.NoStream)) {
		w.relays = r.Phase == fsm.Relaying
		return true, nil
	}
	if !slices.Contains(w.said, r.Doing) {
		w.said = append(w.said, r.Doing)
		w.app.Println(session.Printable(r.Doing))
	}
	trouble, w.replayed = troubleOf(r, view, w.replayed), r.Replayed
	return false, trouble
}

var errPaused = errors.New("in maintenance mode the agent does not start PostgreSQL: run `regent resume`")

// troubleOf lets a member wait for another one that creates or restores the cluster, however long that takes.
// An agent that fails at that ends, and systemd starts it again.
func troubleOf(r health.Report, view events.ClusterView, replayed events.LSN) error {
	creating, creator := view.Initialize.Version != 0 && view.Initialize.SystemID == "", view.Initialize.By
	switch _, runs := view.Member(creator); {
	case r.Rules.Paused && !r.Answers && r.Phase != fsm.Cloning:
		return errPaused
	case r.Trouble.Code != "":
		err := fmt.Errorf("%s %s. %s", r.Doing, strings.TrimSuffix(cmp.Or(r.Trouble.Cause, r.Reason), "."), r.Trouble.Remedy)
		if r.Trouble.Code == health.OperationFailing {
			return failedAttempt{err}
		}
		return err
	case creating && creator != "" && !runs:
		return failedAttempt{fmt.Errorf("%s fails to create the cluster. `journalctl -u regent` on that host says why", creator)}
	case creating:
		return nil
	case r.Standstill != "" || r.Phase == fsm.Following && !r.Streaming && r.Replayed == replayed:
		return fmt.Errorf("%s %s", r.Doing, cmp.Or(r.Standstill, "It receives no WAL: `regent why` gives the reason."))
	}
	return nil
}

// finish gives a voter its vote, and prints the result.
func (w *watch) finish(ctx context.Context) error {
	if w.facts.Creates { // the wait after the opening reports it
		return nil
	}
	if err := w.vote(ctx); err != nil {
		return err
	}
	view, err := w.view(ctx)
	switch {
	case !w.IsMember():
		w.app.Printf("%s is a witness of the cluster %s.\n", w.For, w.Cluster.Name)
	case err != nil:
		w.app.Printf("%s runs in the cluster %s.\n", w.For, w.Cluster.Name)
	case string(view.Leader.Name) == w.For && w.relays:
		w.app.Printf("%s is the standby leader of the cluster %s.\n", w.For, w.Cluster.Name)
	case string(view.Leader.Name) == w.For:
		w.app.Printf("%s is the leader of the cluster %s.\n", w.For, w.Cluster.Name)
	default:
		w.app.Printf("%s is a streaming standby of the cluster %s.\n", w.For, w.Cluster.Name)
	}
	absent := slices.DeleteFunc(w.Cluster.Members(), func(h plan.Host) bool {
		_, there := view.Member(events.NodeName(h.Name))
		return there
	})
	if err == nil && len(absent) > 0 && w.IsMember() && !w.driven { // a witness is ready before the members have registered
		w.app.Printf("Not in the cluster now: %s. Run `regent join` there.\n", plan.Names(absent))
	}
	return nil
}

// vote adds a voter that has joined after the store was created. For the others the call changes nothing.
func (w *watch) vote(ctx context.Context) error {
	store, embeddedStore := w.store.(interface {
		AddMember(ctx context.Context, addr string, voter bool) (embedded.Server, error)
		Members(ctx context.Context) ([]embedded.Member, error)
	})
	if !embeddedStore || !w.Host().Voter {
		return nil
	}
	self := w.config.Raft.SelfAddr.String()
	if w.record.Host.Voted {
		call, cancel := context.WithTimeout(ctx, session.ViewTimeout)
		defer cancel()
		all, err := store.Members(call)
		if err == nil && !slices.ContainsFunc(all, func(m embedded.Member) bool { return m.Voter && m.Addr == self }) {
			w.app.Errorf("Warning: somebody has removed the vote of %s. To give it back, stop %s, delete %s, and repeat the command.\n",
				w.For, w.unit(), w.config.Raft.DataDir)
		}
		return nil
	}
	for begun := time.Now(); ; {
		listened := w.listens(ctx, w.Host()) // the store refuses a server that is still starting
		call, cancel := context.WithTimeout(ctx, troubleWait)
		_, err := store.AddMember(call, self, true)
		cancel()
		switch {
		case err == nil:
			w.record.Host.Voted = true
			return w.record.save(w.host)
		case listened && errors.Is(err, dcs.ErrRefused) || time.Since(begun) > troubleWait:
			return fmt.Errorf("%s runs, but has no vote in the embedded store: %w\n"+
				"If it replaces a lost host of that name, run `regent raft member remove %[1]s` on a member, and repeat the command", w.For, err)
		}
		if err := routines.Wait(ctx, pollEvery); err != nil {
			return err
		}
	}
}

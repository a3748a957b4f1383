package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent/sensors"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
)

// Options are the agent's dependencies. All fields are required except Prepare, Hold, Meter, Beat, Passes, Admit, AdmitCopy and
// Target.
type Options struct {
	Name    events.NodeName
	Scope   string
	Path    string // of the cluster's keys in the DCS; empty on Kubernetes
	Version string
	// Compat selects the role names that scripts receive; see config.Spell.
	Compat string
	// Settings turns the dynamic configuration into the state machine's settings and PostgreSQL's configuration. dynamic
	// is a JSON mapping, or nil if there is none.
	Settings func(dynamic []byte, patroniPresent bool) (events.Settings, pgmgr.Config, error)
	Store    dcs.Store
	Postgres *pgmgr.Manager
	Keeper   *Keeper
	// Journal is already open, and the caller runs it. It gets its snapshots from the agent; see SnapshotSource.
	Journal *journal.Journal
	// DataDir is watched for the end of recovery.
	DataDir string
	Peers   *http.Client
	// Credentials returns what other members' REST APIs require for requests that change something. It is nil, or returns
	// empty strings, if they require nothing.
	Credentials func() (username, password string)
	// Resume is the state recovered from the journal, or the zero State if there is no journal.
	Resume fsm.State
	// Snapshots is where the journal's snapshot callback finds the state.
	Snapshots *SnapshotSource
	Log       *slog.Logger
	// Secrets removes secrets from the messages in events. If it is nil, only secrets that follow a keyword are removed.
	Secrets *scrub.Scrubber
	// Preread gets each dynamic configuration before the loop does, for the use of Settings. It may be nil.
	Preread *config.Preread
	// Wall is the wall clock; nil means the host's. The only decision that depends on it is when an operator's scheduled
	// request is due.
	Wall func() time.Time
	// Hold makes the poolers pause their clients. It returns at the latest when its context ends. It is nil if there are
	// no poolers.
	Hold func(context.Context)
	// Prepare is called when a planned stop begins. The function that it returns is called before Hold, and again when the
	// stop has ended.
	Prepare func(context.Context) (done func())
	// Meter is notified of each step. It may be nil.
	Meter Meter
	// Beat is a keepalive. The loop calls it every BeatEvery, unless that is zero.
	Beat      func()
	BeatEvery time.Duration
	// Passes sees each view of the DCS, and returns false if this member must not act on it. Such a view doesn't reach the
	// state machine, and the caller must end the run. If Passes is nil, all views pass.
	Passes func(dcs.View) bool
	// Admit checks the first linearizable view before the state machine gets it. An error ends the agent. Admit may be
	// nil.
	Admit func(context.Context, events.ClusterView) error
	// AdmitCopy checks the current view before another member is cloned. An error ends the agent. AdmitCopy may be nil.
	AdmitCopy func(events.ClusterView) error
	// Target opens the target store of a DCS migration, once, given its description. It is nil if there is no target.
	// Arrived is the epoch of the migration that led to Store, or empty if none is known.
	Target  func(to string) (dcs.Store, error)
	Arrived string
	// Reopen opens another client of Store's address. It may be nil.
	Reopen func(context.Context) (dcs.Store, error)
	// KeeperBase is added to the store's revisions before the keeper gets them. It is the revision that the earlier stores
	// had reached.
	KeeperBase events.Revision
}

// Meter is notified of each step, with the resulting state and the time since the event arrived. The loop calls it, so
// it must return at once.
type Meter interface {
	Stepped(s *fsm.State, took time.Duration)
}

// Agent runs one member. Call New, then Run once.
type Agent struct {
	opt     Options
	log     *slog.Logger
	machine *fsm.Machine
	mail    *mailbox
	lane    *lane
	journal recorder
	observe *observer
	vitals  *sensors.Vitals
	health  *storeHealth
	work    sync.WaitGroup // running executors

	distances distances
	expected  chan struct{} // see ExpectChange

	// state is owned by the loop in Run; published is its latest copy for readers.
	state     fsm.State
	published atomic.Pointer[fsm.State]
	changed   routines.Signal

	// timer is owned by the loop.
	timer     *time.Timer
	timerName string
	timerAt   events.Instant

	answers   answers
	callbacks callbacks
	exit      *fsm.Exit
	ledLast   bool       // this member was the leader when the agent was told to shut down
	said      statusLine // last status logged
	primaries primaryTracker
	failover  failoverLog
	config    configWatch
	// lastStatus has the last value of the status key, as []byte. A write of that key must preserve its other fields.
	lastStatus atomic.Value
	reload     atomic.Bool // the local configuration changed
	// due is when the event that the loop is handling arrived. The loop owns it.
	due       events.Instant
	fatal     chan error    // the first panic of a goroutine, or the error from Admit
	admission sync.Once     // runs Options.Admit on the first linearizable view
	ended     chan struct{} // closed when the loop has ended

	configureTimeout routines.Timeout
}

// SnapshotSource gives the journal the state before the event that is being appended. It is a separate type because the
// journal is opened before the agent exists. Only the agent's loop may use it.
type SnapshotSource struct {
	Binary string // hash of this binary
	state  *fsm.State
}

// Snapshot encodes the state. It returns nil before the agent runs.
func (s *SnapshotSource) Snapshot() json.RawMessage {
	if s.state == nil {
		return nil
	}
	return snapshotOf(*s.state, s.Binary)
}

// ErrExit is wrapped by Run's error when the state machine decides to end the agent with a failure. The error's text is
// meant for the operator.
var ErrExit = errors.New("the agent ended")

// ErrPanic is wrapped by Run's error when a goroutine of the agent panicked. PostgreSQL keeps running and the keeper's
// deadline still applies, so a primary is fenced unless a new agent takes over in time.
var ErrPanic = errors.New("the agent panicked")

// New returns an agent that has not started yet.
func New(o Options) *Agent {
	if o.Wall == nil {
		o.Wall = time.Now
	}
	if o.Passes == nil {
		o.Passes = func(dcs.View) bool { return true }
	}
	a := &Agent{
		opt: o, log: o.Log, machine: fsm.New(), mail: newMailbox(), state: o.Resume,
		answers: answers{waiting: map[string]chan Answer{}},
		fatal:   make(chan error, 1), ended: make(chan struct{}), expected: make(chan struct{}, 1),
	}
	a.lane = newLane()
	a.observe = a.newObserver()
	a.vitals = sensors.NewVitals(sensors.VitalsOptions{
		Server: o.Postgres, Snapshot: a.Snapshot, Now: mono.Now, Tell: a.tellStall, Observe: a.observe.kick,
	})
	a.health = &storeHealth{mail: a.mail, log: o.Log}
	a.journal.j, a.journal.boot, a.journal.log = o.Journal, mono.BootID(), o.Log
	o.Snapshots.state = &a.state
	// Don't publish the previous run's state: its leases are no longer valid (S10).
	a.published.Store(&fsm.State{
		Schema: fsm.StateSchema, Self: o.Name, Scope: o.Scope, Path: o.Path, Version: o.Version, Settings: o.Resume.Settings, Phase: fsm.Init,
	})
	return a
}

// Snapshot returns the latest state. It must not be changed.
func (a *Agent) Snapshot() *fsm.State { return a.published.Load() }

// Changed returns a channel that is closed at the next change of the snapshot. Take
// the channel first, then the snapshot.
func (a *Agent) Changed() <-chan struct{} { return a.changed.Next() }

// Wait returns when until is true of a snapshot, or ctx ends.
func (a *Agent) Wait(ctx context.Context, until func(*fsm.State) bool) error {
	for {
		ch := a.Changed()
		if until(a.Snapshot()) {
			return nil
		}
		if !notified(ctx, ch) {
			return fmt.Errorf("wait for the agent: %w", context.Cause(ctx))
		}
	}
}

// notified waits for a notification on ch. It returns false if ctx ends first.
func notified(ctx context.Context, ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	case <-ctx.Done():
		return false
	}
}

// Submit passes an operator's request or a signal to the state machine.
func (a *Agent) Submit(ev events.Event) error { return a.mail.request(ev) }

// AcknowledgeLostWAL ends the report of the WAL that this member lost when it rejoined, from the next observation on.
func (a *Agent) AcknowledgeLostWAL() error { return a.opt.Postgres.AcknowledgeGivenUp() }

// orderedPromotion reports whether this agent has promoted the server, or is promoting it.
func (a *Agent) orderedPromotion() bool {
	s := a.Snapshot()
	return s.Postgres.Promoted || s.Op != nil && s.Op.Kind == (fsm.Promote{}).Kind()
}

// publish makes the loop's state visible.
func (a *Agent) publish() {
	a.published.Store(new(a.state))
	a.changed.Raise()
}

// Answer is the result of an operator's request.
type Answer struct {
	OK   bool
	Text string
}

// answers matches requests with the state machine's responses.
type answers struct {
	mu      sync.Mutex
	waiting map[string]chan Answer
}

// Ask submits a request and waits for the state machine's response with the same id.
func (a *Agent) Ask(ctx context.Context, id string, ev events.Event) (Answer, error) {
	ch := make(chan Answer, 1)
	a.answers.mu.Lock()
	a.answers.waiting[id] = ch
	a.answers.mu.Unlock()
	defer func() {
		a.answers.mu.Lock()
		delete(a.answers.waiting, id)
		a.answers.mu.Unlock()
	}()
	if err := a.Submit(ev); err != nil {
		return Answer{}, err
	}
	select {
	case ans := <-ch:
		return ans, nil
	case <-a.ended:
		return Answer{}, fmt.Errorf("wait for the answer to %s: the agent has ended", ev.Kind())
	case <-ctx.Done():
		return Answer{}, fmt.Errorf("wait for the answer to %s: %w", ev.Kind(), context.Cause(ctx))
	}
}

func (r *answers) give(id string, ans Answer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ch, ok := r.waiting[id]; ok {
		ch <- ans
		delete(r.waiting, id)
	}
}

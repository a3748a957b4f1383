package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

const (
	// settleWithin limits the wait for a cluster to be ready before a script.
	settleWithin = 90 * time.Second
	// wholeWithin, plus twice the ttl, is how long a cluster may take to recover after the last step.
	wholeWithin = 40 * time.Second
	// stepWithin bounds a step that names no deadline.
	stepWithin = 45 * time.Second
	// probeTimeout limits one evaluation of a condition.
	probeTimeout = 3 * time.Second
	// readWithin limits reading the surviving rows at the end.
	readWithin = 20 * time.Second
)

// run is one script on one lab.
type run struct {
	*lab
	script *Script
	runID  string // unique among the runs of a lab
	names  map[string]*sandbox.Node

	began         time.Time
	from          time.Duration // when the first step began, on the history's clock
	stepAt        time.Duration // when the present step began
	servers       map[string]int
	logAt         map[string]int
	firstTimeline uint64
	unknown       int // unanswered inserts before the script
	acked         int // acknowledged inserts before the script

	bounds            []judge.Bound
	mayLose, mayBeTwo bool
	mayHappen         bool
	mayChangeStandbys bool
	primaryEnded      bool // a step stopped or crashed the primary's PostgreSQL
	frozen            map[frozenPart]func()
	freezes           []workload.Freeze
	serverFreezes     []*workload.Freeze // of PostgreSQL alone; complete once work is done
	frozenPrimaries   int                // primaries whose whole node was frozen
	stale             []*workload.Stale  // clients that stayed connected to them
	downAt            map[string]time.Time
	undone            bool           // a do step has failed
	written           map[string]int // acknowledged rows, by the name of the member
	broken            []string
	notes             []string            // what a walk has seen that is no failure
	severities        map[string]severity // of those entries of broken that are not unsafe
	lostServers       []*sandbox.StoreServer
	poweredOn         time.Duration  // the end of a power failure
	crashedCopy       bool           // the profile has a copy of the primary's data from that failure
	held              *held          // nil before `hold sessions`
	happened          []string       // what `nothing has happened` found last
	lasting           []func() error // what `end the disturbance` calls
	service           serviceTimer
	clients           *ways.Clients // nil without an application

	over  context.Context // ends with the script
	work  sync.WaitGroup
	traps []*trap
	undo  []func() error
	lists *workload.Lists // nil: not in synchronous mode
	// streamed is the time since which all members stream, on the history's clock. It is zero while they don't.
	streamed atomic.Int64
	// wholeSince is the value of streamed when the cluster was found whole at the end. If a replica briefly lags later on
	// a busy host, that does not count against the script.
	wholeSince time.Duration
}

func newRun(l *lab, s *Script) *run {
	return &run{
		lab: l, script: s, names: map[string]*sandbox.Node{}, servers: map[string]int{}, logAt: map[string]int{},
		frozen: map[frozenPart]func(){}, downAt: map[string]time.Time{}, written: map[string]int{}, severities: map[string]severity{},
	}
}

func (r *run) now() time.Duration { return r.load.Now() }

// member resolves a NODE argument.
func (r *run) member(name string) (*sandbox.Node, error) {
	if name == "leader" {
		for member, role := range r.load.Watcher.Roles() {
			if role == workload.Primary {
				return r.Cluster.Node(member), nil
			}
		}
		return nil, sandbox.ErrNoPrimary
	}
	if n := r.names[name]; n != nil {
		return n, nil
	}
	return nil, fmt.Errorf("nobody is called %q", name)
}

func (r *run) isFrozen(n *sandbox.Node) bool {
	return r.frozen[frozenPart{n, sandbox.Whole}] != nil || r.frozen[frozenPart{n, sandbox.Agent}] != nil
}

// settle applies the settings, waits until the cluster is whole with them, and names the members.
func (r *run) settle(ctx context.Context) error {
	profile := r.Profile
	if profile != nil {
		if err := profile.Prepare(ctx, !r.o.CleanPages); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, settleWithin+r.slack())
	defer cancel()
	if err := await(ctx, r.wholeNow); err != nil {
		return err
	}
	for _, setting := range r.settings() {
		if err := r.set(ctx, setting); err != nil {
			return err
		}
	}
	if err := errors.Join(r.separate(), r.nameMembers(ctx)); err != nil {
		return err
	}
	if profile != nil {
		if err := errors.Join(profile.Begin(ctx), await(ctx, r.wholeNow)); err != nil {
			return err
		}
	}
	if !r.key.quiet {
		if err := errors.Join(r.connectApplication(ctx), r.load.AwaitSteady(ctx)); err != nil {
			return err
		}
	}
	return r.remember(ctx)
}

// settings returns those of the script that its cluster does not have from the start.
func (r *run) settings() []string {
	return slices.DeleteFunc(slices.Clone(r.script.Settings), func(s string) bool { return r.key.sync && s == synchronous })
}

// nameMembers waits for the synchronous standbys that the settings ask for, and gives the members their names.
func (r *run) nameMembers(ctx context.Context) error {
	primary, err := r.Cluster.AwaitStreaming(ctx)
	if err != nil {
		return err
	}
	var rest []*sandbox.Node
	for _, n := range r.Cluster.Nodes() {
		if n != primary {
			rest = append(rest, n)
		}
	}
	rest = r.neighboursLast(primary, rest)
	err = await(ctx, func(ctx context.Context) error {
		names, _ := standbys(ctx, r)
		if len(names) != r.script.standbys() {
			return fmt.Errorf("the synchronous standbys are %v", names)
		}
		if i := slices.IndexFunc(rest, func(n *sandbox.Node) bool { return slices.Contains(names, n.Name()) }); i > 0 {
			rest[0], rest[i] = rest[i], rest[0]
		}
		return nil
	})
	if err != nil {
		return err
	}
	for i, n := range slices.Insert(rest, 0, primary) {
		r.names[memberNames(r.script.Members)[i]] = n
	}
	return nil
}

// remember records the state before the first step, for later comparison.
func (r *run) remember(ctx context.Context) (err error) {
	err = look(ctx, func(ctx context.Context) (err error) {
		r.firstTimeline, err = r.timeline(ctx)
		return err
	})
	if err != nil {
		return err
	}
	for _, n := range r.Cluster.Nodes() {
		r.servers[n.Name()], _ = n.PostmasterPID()
		r.logAt[n.Name()] = logSize(n)
	}
	r.began, r.from = time.Now(), r.now()
	r.runID = fmt.Sprint(r.script.Name, " ", r.from)
	r.unknown, r.acked = len(r.load.Writer.Log().Unknown), r.load.Writer.Acked()
	return nil
}

// await polls a condition until it holds. It returns the last error but one, because ctx may have cut the last evaluation short.
func await(ctx context.Context, holds func(context.Context) error) (last error) {
	for {
		one, cancel := context.WithTimeout(ctx, probeTimeout)
		err := holds(one)
		cancel()
		if err == nil {
			return nil
		}
		if sandbox.Pause(ctx, pollEvery) != nil {
			return cmp.Or(last, err)
		}
		last = err
	}
}

// look evaluates a condition once. If no primary was found because a member's answer timed out, it retries for up to
// probeTimeout. A busy host can stall for longer than the timeout of a single query.
func look(ctx context.Context, holds func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	for {
		err := holds(ctx)
		if !errors.Is(err, sandbox.ErrNoPrimary) || !errors.Is(err, context.DeadlineExceeded) || sandbox.Pause(ctx, pollEvery) != nil {
			return err
		}
	}
}

// play runs the steps until one fails, and records the results in r.
func (r *run) play(ctx context.Context) {
	playing, end := context.WithCancel(ctx)
	r.over = playing
	defer func() {
		end()
		r.work.Wait()
		for _, undo := range r.undo {
			_ = undo() // nothing that the verdict depends on
		}
	}()
	r.watchStreaming()
	if r.script.Synchronous() {
		r.startLists()
	}
	steps := slices.DeleteFunc(slices.Clone(r.script.Steps), r.leftOut)
	for _, s := range steps {
		if s.Kind == Allow { // also if an earlier step fails
			s.verb.allow(r)
		}
	}
	for _, s := range steps {
		err := r.step(ctx, s)
		text := fmt.Sprintf("line %d: %s: %v", s.Line, s.Text, err)
		switch {
		case err == nil:
		case r.o.grace > 0 && s.Kind == Expect && s.aboutProgress():
			r.tolerate(disturbed, text)
		default:
			r.broken, r.undone = append(r.broken, text), s.Kind == Do
			return
		}
	}
	r.whole(ctx)
	if len(r.broken) == len(r.severities) && !r.key.quiet { // a walk may leave real problems, such as a pending restart
		r.checkNoFalseProblems(ctx)
	}
}

// startLists starts clients that append to lists and read them until the script ends. In synchronous mode, their
// history must be linearizable.
func (r *run) startLists() {
	c, a := r.Cluster, r.load
	r.lists = workload.NewLists(workload.ListsConfig{DSN: c.DSN(), Nodes: c.PortNames(), Members: c.Targets(), Origin: a.Origin})
	_ = look(r.over, r.lists.Prepare)             // on failure, Run retries
	r.work.Go(func() { _ = r.lists.Run(r.over) }) // returns nil when the script ends
}

func (r *run) step(ctx context.Context, s Step) (err error) {
	r.stepAt = r.now()
	ttl := r.Cluster.TTL()
	limit := stepWithin + ttl
	if s.Within != (Span{}) {
		limit = s.Within.Of(ttl)
	}
	limit += r.slack()
	if s.Kind != Expect && s.aboutProgress() {
		defer func(began time.Time, limit time.Duration) {
			if err == nil {
				r.noteIfLate(fmt.Sprintf("line %d: %s", s.Line, s.Text), began, limit)
			}
		}(time.Now(), limit)
		limit += r.o.grace
	}

	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	holds := func(ctx context.Context) error { return r.apply(ctx, s, s.verb.holds) }
	switch {
	case s.Kind == Allow:
		return nil
	case s.verb.bound != nil:
		return r.apply(ctx, s, func(c call) error {
			onlyMeasured := r.key.program == sandbox.Patroni && r.script.BreaksALink()
			if b := s.verb.bound(c); !r.o.untimed && !onlyMeasured || !aboutSpeed(b) {
				r.bounds = append(r.bounds, b)
			}
			return nil
		})
	case s.Kind == Do:
		return r.apply(ctx, s, func(c call) error {
			r.excuse(s.verb.Form, c.node)
			return s.verb.do(c)
		})
	case s.Kind == WaitFor:
		if err := await(ctx, holds); err != nil {
			return fmt.Errorf("not within %s: %w", limit, err)
		}
		return nil
	}
	until := time.Now().Add(s.For.Of(ttl))
	for {
		err := look(ctx, holds)
		if err != nil || time.Now().After(until) {
			return err
		}
		if err := sandbox.Pause(ctx, pollEvery); err != nil {
			return err
		}
	}
}

// whole waits for the cluster to recover after the last step.
func (r *run) whole(ctx context.Context) {
	if len(r.frozen) > 0 || len(r.lostServers) > 0 || len(r.links) > 0 || len(r.lasting) > 0 {
		r.broken = append(r.broken, "the script leaves something frozen, lost or cut")
	}
	began, limit := time.Now(), wholeWithin+2*r.Cluster.TTL()+r.slack()
	ctx, cancel := context.WithTimeout(ctx, limit+r.o.grace)
	defer cancel()
	if err := await(ctx, r.wholeNow); err != nil {
		r.broken = append(r.broken, fmt.Sprintf("after the last step it wasn't whole within %s: %v", limit+r.o.grace, err))
	} else {
		r.noteIfLate("whole after the last step", began, limit)
	}
	for r.wholeSince == 0 && sandbox.Pause(ctx, pollEvery) == nil { // watchStreaming sees it at its next poll
		r.wholeSince = time.Duration(r.streamed.Load())
	}
}

// streamEvery is the polling interval of watchStreaming.
const streamEvery = 100 * time.Millisecond

// watchStreaming keeps r.streamed up to date until the script ends.
func (r *run) watchStreaming() {
	r.streamed.Store(int64(r.from))
	r.work.Go(func() {
		for {
			one, cancel := context.WithTimeout(context.WithoutCancel(r.over), probeTimeout)
			err := r.allStream(one)
			cancel()
			if err != nil {
				r.streamed.Store(0)
			} else {
				r.streamed.CompareAndSwap(0, int64(r.now()))
			}
			if sandbox.Pause(r.over, streamEvery) != nil {
				return
			}
		}
	})
}

func logSize(n *sandbox.Node) int {
	info, err := os.Stat(n.LogFile())
	if err != nil {
		return 0 // it hasn't logged yet
	}
	return int(info.Size())
}

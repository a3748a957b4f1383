package cutover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/base/routines"
)

// The simulation runs real Members on virtual time. It uses the model store, and models of the disks
// (world_disk_test.go) and of the state machine (world_agent_test.go). Every effect of a member passes through
// world.effect, which injects a fault into one of them.

const (
	oldSystem, upgradedSystem events.SystemID = "7000000000000000001", "7000000000000000002"
	newID                                     = "new"
	ttl                                       = 3 * time.Second
	settings                                  = `{"ttl":3}`
)

// trouble is what happens at one effect.
type trouble string

const (
	killedBefore  trouble = "killed before"
	killedHalfway trouble = "killed halfway"
	killedAfter   trouble = "killed after"
	powerLost     trouble = "power lost halfway"
	failsHalfway  trouble = "fails halfway"
	failsAfter    trouble = "fails after it took effect"
	keepsFailing  trouble = "fails halfway for 20 seconds"
	storeAway     trouble = "the store is away"
	storeForgets  trouble = "the store forgets"
	storeGoesBack trouble = "the store is restored"
	cutOff        trouble = "the store forgets, and the member is cut off"
	reverted      trouble = "the operator reverts"
)

var troubles = []trouble{
	killedBefore, killedHalfway, killedAfter, powerLost, failsHalfway, failsAfter, keepsFailing, storeAway, storeForgets, storeGoesBack,
	cutOff, reverted,
}

// occasion is a member's nth effect of one name. Each name is counted separately, because the members run concurrently,
// so the number of commits before a step differs from run to run.
type occasion struct {
	member events.NodeName
	effect string
	nth    int
}

// fault is trouble on one occasion.
type fault struct {
	at   occasion
	what trouble
}

type world struct {
	t      *testing.T
	ctx    context.Context
	cancel context.CancelFunc
	store  *mem.Cluster
	nodes  []*node
	play   play
	faults []fault
	began  time.Time
	going  sync.WaitGroup

	// mu guards what follows, and the nodes' disks and servers.
	mu      sync.Mutex
	armed   bool
	effects map[events.NodeName][]occasion
	story   []string
	backup  mem.Backup
	// acked are the rows that applications were told are committed, by generation.
	acked map[string]int
	// revert asks the operator to go back; discarded and finished are what the operator has agreed to.
	revert, discarded, finished bool
	// stuck are the problems that were reported as lasting.
	stuck []string
}

func newWorld(t *testing.T, p play, faults []fault) (w *world, end func()) {
	ctx, cancel := context.WithCancel(t.Context())
	w = &world{t: t, ctx: ctx, cancel: cancel, play: p, faults: faults, began: time.Now(), effects: map[events.NodeName][]occasion{},
		acked: map[string]int{}}
	w.store = mem.New(func() events.Instant { return events.Instant(time.Since(w.began)) + 1 })
	_, err := w.store.Client("setup").
		Commit(ctx, dcs.Txn{Writes: []dcs.Write{dcs.Put(dcs.KeyConfig, []byte(settings)), initialize(oldSystem)}})
	must(t, err)
	for _, name := range []events.NodeName{"a", "b", "c"} {
		w.nodes = append(w.nodes,
			&node{w: w, name: name, dir: &data{system: oldSystem, standby: name != "a", files: new(files)}, shelves: map[string]*data{}})
	}
	for _, n := range w.nodes {
		w.going.Go(n.live)
	}
	w.going.Go(w.clock)
	return w, func() { cancel(); w.going.Wait() }
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// tell and fail are called with mu held.
func (w *world) tell(format string, args ...any) {
	w.story = append(w.story, fmt.Sprintf("%7.2f ", time.Since(w.began).Seconds())+fmt.Sprintf(format, args...))
	if len(w.story) == 20000 {
		w.fail("somebody spins")
		w.cancel()
	}
}

func (w *world) fail(format string, args ...any) {
	if !w.t.Failed() {
		from := max(slices.IndexFunc(w.story, func(line string) bool { return strings.Contains(line, "TROUBLE") })-20, 0)
		w.t.Errorf("%s, with %v: %s\n%s", w.play.name, w.faults, fmt.Sprintf(format, args...),
			strings.Join(w.story[from:min(from+200, len(w.story))], "\n"))
	}
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

var errDisk = errors.New("input/output error")

// effect runs the parts of one effect in order, until the fault interrupts them. A part may be nil.
func (w *world) effect(ctx context.Context, n *node, name string, parts ...func() error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n.killed || ctx.Err() != nil {
		return context.Canceled
	}
	what := w.troubleAt(n, name)
	switch what {
	case killedBefore:
		parts = nil
	case killedHalfway, powerLost, failsHalfway, keepsFailing:
		parts = parts[:len(parts)/2]
	}
	for _, part := range parts {
		if err := part(); err != nil {
			w.tell("%s: %s: %v", n.name, name, err)
			return err
		}
	}
	switch what {
	case powerLost:
		n.running = false
		fallthrough
	case killedBefore, killedHalfway, killedAfter:
		n.killed = true
		n.kill()
		return context.Canceled
	case failsHalfway, failsAfter, keepsFailing:
		return errDisk
	}
	return nil
}

// troubleAt counts the effect, and injects the faults that affect more than this effect.
func (w *world) troubleAt(n *node, name string) trouble {
	if !w.armed {
		return ""
	}
	if name == n.failing && time.Now().Before(n.failsUntil) {
		return keepsFailing
	}
	now := occasion{n.name, name, 1}
	for _, earlier := range w.effects[n.name] {
		if earlier.effect == name {
			now.nth++
		}
	}
	w.effects[n.name] = append(w.effects[n.name], now)
	i := slices.IndexFunc(w.faults, func(f fault) bool { return f.at == now })
	if i < 0 {
		return ""
	}
	what := w.faults[i].what
	w.tell("%s: %s: TROUBLE: %s", n.name, name, what)
	cut := func(long time.Duration, nodes ...*node) {
		for _, n := range nodes {
			w.store.Cut(string(n.name), true)
			w.going.Go(func() {
				routines.Pause(w.ctx, long)
				w.store.Cut(string(n.name), false)
			})
		}
	}
	switch what {
	case keepsFailing:
		n.failing, n.failsUntil = name, time.Now().Add(20*time.Second)
	case storeAway:
		cut(3*ttl, w.nodes...)
	case storeForgets:
		w.store.Forget()
	case storeGoesBack:
		w.store.Restore(w.backup)
		for _, n := range w.nodes { // real clients fail with dcs.ErrReplaced, and their agents start over
			n.killed = true
			n.kill()
		}
		return killedBefore
	case cutOff:
		cut(3*ttl, n)
		w.store.Forget()
	case reverted:
		w.revert = true
	}
	return what
}

const tick = 500 * time.Millisecond

// clock simulates the keepers, the applications and replication, and checks the invariants.
func (w *world) clock() {
	for ; w.ctx.Err() == nil; routines.Pause(w.ctx, tick) {
		w.store.Expire()
		w.locked(func() {
			if p := w.primary(); p != nil && !p.held {
				p.dir.rows++
				w.acked[p.dir.generation] = p.dir.rows
				if w.play.hold && p.dir.generation == newID && !w.play.opened {
					w.fail("an application has written to held data (S52)")
				}
			}
			w.replicate()
			w.checkRevertIsPossible()
		})
	}
}

// primary is the member that takes writes; there are never two (S49).
func (w *world) primary() (found *node) {
	for _, n := range w.nodes {
		if n.running && !n.dir.standby && !time.Now().Before(n.fence) {
			n.running = false
			w.tell("%s: the keeper stops the primary", n.name)
		}
		if n.running && !n.dir.standby {
			if found != nil {
				w.fail("%s and %s are both primaries (S49)", found.name, n.name)
			}
			found = n
		}
	}
	return found
}

// replicate is synchronous for every standby that runs.
func (w *world) replicate() {
	p := w.primary()
	for _, n := range w.nodes {
		if p != nil && n.running && n.dir.standby && n.dir.generation == p.dir.generation {
			n.dir.rows = p.dir.rows
		}
	}
}

// checkRevertIsPossible checks that, until the operator finishes, some member has all of the old data, on files that no
// other data has run on (S51).
func (w *world) checkRevertIsPossible() {
	for _, n := range w.nodes {
		for _, d := range append(slices.Collect(maps.Values(n.shelves)), n.dir) {
			if d != nil && d.generation == "" && !d.half && d.files.ranAs != newID && d.rows >= w.acked[""] {
				return
			}
		}
	}
	if !w.finished {
		w.fail("nobody has all of the old data any more (S51)")
	}
}

// Decided implements Journal.
func (n *node) Decided(s cutover.Situation, d cutover.Decision) {
	n.w.locked(func() {
		n.w.tell("%s: %s: %s: %s", n.name, s.Record.Change.Phase, d.Step, d.Why)
		n.steps = append(n.steps, journaled{withoutBulk(s), d})
	})
}

func (n *node) Ended(step cutover.Step, err error) {
	if err != nil {
		n.w.locked(func() { n.w.tell("%s: %s has failed: %v", n.name, step, err) })
	}
}

func (n *node) Close() {}

type journaled struct {
	Situation cutover.Situation
	Decision  cutover.Decision
}

// troubledStore turns a member's writes to the store into effects.
type troubledStore struct {
	dcs.Store
	n *node
}

func (s troubledStore) Commit(ctx context.Context, t dcs.Txn) (rev events.Revision, err error) {
	err = s.n.w.effect(ctx, s.n, "commit", func() (err error) { rev, err = s.Store.Commit(ctx, t); return err })
	if errors.Is(err, errDisk) {
		err = dcs.ErrUnknown
	}
	return rev, err
}

func (s troubledStore) Revoke(ctx context.Context, id events.LeaseID) error {
	return s.n.w.effect(ctx, s.n, "revoke", func() error { return s.Store.Revoke(ctx, id) })
}

// live is the agent's process, and the service manager that starts it again.
func (n *node) live() {
	w := n.w
	var lease events.LeaseID
	for w.ctx.Err() == nil {
		ctx, kill := context.WithCancel(w.ctx)
		w.locked(func() { n.kill, n.killed = kill, false })
		store := w.store.Client(string(n.name))
		m, err := New(Options{Name: n.name, Store: troubledStore{store, n}, Host: n, Journal: n, Log: slog.New(slog.DiscardHandler)})
		if err == nil && !m.Note().Suspended {
			(&agent{node: n, member: m, store: store, lease: lease}).run(ctx)
		}
		var back Return
		if err == nil && ctx.Err() == nil {
			back, err = m.Suspended(ctx)
		}
		lease = back.Lease
		if err != nil || ctx.Err() != nil {
			lease = ""
			routines.Pause(w.ctx, time.Second)
		}
		kill()
	}
}

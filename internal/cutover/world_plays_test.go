package cutover

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

var pairs = flag.Int("pairs", 30, "how many runs with two or three faults each play gets")

// play is a scenario: what the operator does, and what is wrong from the start.
type play struct {
	name   string
	change cutover.Change
	hold   bool
	// then is what the operator does when the new data runs, before finishing.
	then func(*world)
	// buildFails, neverStarts and doubts are faults that exist from the start. quick makes a restore shorter than a lease.
	buildFails, neverStarts, quick bool
	doubts                         events.NodeName
	// want is the generation that serves in the end, if there is no fault.
	want   string
	opened bool
}

func (p *play) build() error {
	if p.buildFails {
		return errors.New("a file of the backup is missing")
	}
	return nil
}

func plays() []play {
	link := cutover.Change{Kind: cutover.Upgrade, Upgrade: events.UpgradeOptions{Transfer: events.TransferLink}}
	clone := cutover.Change{Kind: cutover.Upgrade, Upgrade: events.UpgradeOptions{Transfer: events.TransferClone}}
	restore := cutover.Change{Kind: cutover.Restore}
	elsewhere := cutover.Change{Kind: cutover.Restore, Primary: "b", Named: true}
	return []play{
		{name: "upgrade", change: clone, want: newID},
		{name: "upgrade by links, held and opened", change: link, hold: true, then: (*world).open, want: newID},
		{name: "upgrade by links, held and reverted", change: link, hold: true, then: (*world).goBack, doubts: "b"},
		{name: "upgrade by links that doesn't start", change: link, neverStarts: true},
		{name: "upgrade by links that fails", change: link, buildFails: true},
		{name: "restore on a standby", change: elsewhere, quick: true, want: newID},
		{name: "restore, reverted", change: restore, then: (*world).goBack},
		{name: "restore that fails", change: restore, buildFails: true},
		{name: "restore that doesn't start", change: restore, neverStarts: true},
	}
}

// readStore returns the operator's view of the store.
func (w *world) readStore() (cutover.Record, cutover.Cluster) {
	v, err := w.store.Client("operator").View(w.ctx, dcs.Linearizable)
	must(w.t, err)
	r, err := Read(v)
	must(w.t, err)
	return r, cutover.ClusterOf(dcs.Decode(v))
}

// decide is a command's write.
func (w *world) decide(serial int64, what string, edit func(*cutover.Record, cutover.Cluster) error) error {
	err := Update(w.ctx, w.store.Client("operator"), serial, func(r *cutover.Record, v dcs.View, t *dcs.Txn) error {
		if what == "begin" || strings.HasPrefix(what, "revert") {
			Bar(v, t)
		}
		return edit(r, cutover.ClusterOf(dcs.Decode(v)))
	})
	w.locked(func() { w.tell("operator: %s: %v", what, err) })
	return err
}

// until waits for up to ten minutes.
func (w *world) until(what string, holds func(cutover.Record, cutover.Cluster) bool) bool {
	for end := time.Now().Add(10 * time.Minute); !w.t.Failed(); routines.Pause(w.ctx, tick) {
		r, in := w.readStore()
		for _, report := range r.Change.Reports {
			if report.Stuck() {
				w.stuck = append(w.stuck, report.Problem)
			}
		}
		if holds(r, in) {
			return true
		}
		if time.Now().After(end) {
			w.locked(func() { w.fail("waited in vain until %s; the store has %+v, %+v", what, r, in) })
		}
	}
	return false
}

var everybody = []events.NodeName{"a", "b", "c"}

// settled reports whether one member serves and the others follow, with the data that the record names. That must
// happen without the operator.
func (w *world) settled(r cutover.Record, in cutover.Cluster) bool {
	ok := !r.Change.Halts() && len(r.Unsettled(in, everybody)) == 0 && in.Leader != ""
	w.locked(func() {
		for _, n := range w.nodes {
			var note cutover.Note
			ok = ok && n.running && n.dir.generation == r.Generation.ID &&
				(n.note == nil || json.Unmarshal(n.note, &note) == nil && note.Record.Serial == r.Serial)
		}
		ok = ok && w.primary() != nil
	})
	return ok
}

// settle waits until the cluster is whole, and returns the record that showed it. The operator goes on from that
// record, because a second read could find a store that has just been emptied.
func (w *world) settle() (last cutover.Record, ok bool) {
	ok = w.until("the cluster is whole", func(r cutover.Record, in cutover.Cluster) bool {
		var asked bool
		w.locked(func() { asked = w.revert })
		if asked && !r.Change.Back && r.Change.Open() {
			w.tryToGoBack(r, in)
			return false
		}
		last = r
		return w.settled(r, in)
	})
	return last, ok
}

// begin checks, prepares and starts the change, as the command does. It fails where the command would.
func (w *world) begin() bool {
	p := w.play.change
	if p.Primary == "" {
		p.Primary = "a"
	}
	p.Members, p.Last, p.Former, p.Hold = everybody, "a", "a", w.play.hold
	p.From, p.To = cutover.Generation{System: oldSystem}, cutover.Generation{ID: newID}
	gone := false
	await := func(done func(*cutover.Change) bool) {
		_ = w.decide(0, "propose", func(r *cutover.Record, _ cutover.Cluster) error { r.Proposed = &p; return nil })
		w.until("the members have prepared", func(r cutover.Record, in cutover.Cluster) bool {
			if gone = r.Proposed == nil || len(in.Members) < len(everybody) || in.Leader != "a"; gone {
				return true
			}
			p.Reports = r.Proposed.Reports
			return done(&p)
		})
	}
	await(func(p *cutover.Change) bool {
		return !slices.ContainsFunc(everybody, func(n events.NodeName) bool { return p.Reports[n].Findings == nil })
	})
	if !gone {
		_, in := w.readStore()
		p.PlanReuse(in)
		if p.Reuse {
			await(func(p *cutover.Change) bool { return p.Reports[p.Fallback].Mirrored })
		}
	}
	p.Imminent = true
	if !gone {
		await(func(p *cutover.Change) bool { return p.Reports["a"].Checkpointed })
	}
	return w.decide(0, "begin", func(r *cutover.Record, _ cutover.Cluster) error {
		r.Proposed = nil
		if !gone {
			r.Begin(p, time.Now())
		}
		return nil
	}) == nil && !gone
}

func (w *world) open() {
	w.locked(func() { w.play.opened = true })
	w.until("the hold has ended", func(r cutover.Record, in cutover.Cluster) bool {
		if r.Change.Held() {
			_ = w.decide(r.Serial, "open", func(r *cutover.Record, _ cutover.Cluster) error { return r.Release(time.Now()) })
		}
		return !r.Change.Held() && w.settled(r, in)
	})
}

func (w *world) goBack() { w.locked(func() { w.revert = true }) }

// tryToGoBack is --revert, with --discard-writes if that is asked for.
func (w *world) tryToGoBack(r cutover.Record, in cutover.Cluster) {
	primary, losses, err := r.Change.WayBack(in, "")
	if err != nil {
		return
	}
	if !r.Change.Halts() && r.Change.Reports[primary].Tidied != r.Serial {
		return
	}
	w.locked(func() {
		w.discarded = w.discarded || len(losses) > 0 || r.Change.Served && r.Change.Links() && w.acked[newID] == 0
	})
	_ = w.decide(r.Serial, "revert to "+string(primary), func(r *cutover.Record, in cutover.Cluster) error {
		r.Revert(in, primary, false, time.Now())
		return nil
	})
}

func (w *world) finish() {
	w.until("the kept data is gone", func(r cutover.Record, in cutover.Cluster) bool {
		if r.Change.Phase != cutover.Finished && w.settled(r, in) {
			w.locked(func() { w.finished, w.revert = true, false })
			_ = w.decide(r.Serial, "finish", func(r *cutover.Record, in cutover.Cluster) error { return r.Finish(in, everybody, time.Now()) })
		}
		return r.Change.Phase == cutover.Finished && w.settled(r, in)
	})
}

// perform plays a scenario to the end. One generation must then serve with all its acknowledged rows, and no other data
// may be left.
func perform(t *testing.T, p play, faults ...fault) (w *world) {
	synctest.Test(t, func(t *testing.T) {
		var end func()
		w, end = newWorld(t, p, faults)
		defer end()
		w.until("the cluster is up", w.settled)
		w.locked(func() { w.armed, w.backup = true, w.store.Backup() })
		w.begin()
		r, ok := w.settle()
		if !ok {
			return
		}
		if p.then != nil && r.Change.Open() {
			p.then(w)
			r, _ = w.settle()
		}
		if r.Change.Held() {
			w.open()
		}
		if r.Serial != 0 {
			w.finish()
		}
		w.until("nothing is left over", func(cutover.Record, cutover.Cluster) (clean bool) {
			w.locked(func() {
				clean = !slices.ContainsFunc(w.nodes, func(n *node) bool { return len(n.shelves) > 0 || n.mirror || n.held })
			})
			return clean
		})
	})
	return w
}

func TestEachPlayEndsWhereItShould(t *testing.T) {
	taken := map[cutover.Step]bool{}
	for _, p := range plays() {
		w := perform(t, p)
		if got := w.nodes[0].dir.generation; got != p.want {
			t.Errorf("%s ends with generation %q", p.name, got)
		}
		for _, n := range w.nodes {
			for _, step := range n.steps {
				taken[step.Decision.Step] = true
				var read journaled
				b, err := json.Marshal(step)
				must(t, errors.Join(err, json.Unmarshal(b, &read)))
				if again := cutover.Next(read.Situation); again != step.Decision {
					t.Errorf("%s: %+v replays as %+v", p.name, step.Decision, again)
				}
			}
		}
	}
	for _, step := range []cutover.Step{cutover.Checkpoint, cutover.GiveUp, cutover.GoBack, cutover.MirrorFiles, cutover.Reuse,
		cutover.AbandonReuse, cutover.DropMirror, cutover.ScrapDraft} {
		if !taken[step] {
			t.Errorf("no play takes the step %q", step)
		}
	}
}

// The strides have no divisor in common with the number of troubles, so every trouble has its turn.
func TestOldOrNewDataServesAfterTrouble(t *testing.T) {
	switch {
	case testing.Short():
		tryFaults(t, 211)
	case testset.Extra(t, "every trouble at every effect"):
		tryFaults(t, 1)
	default:
		tryFaults(t, 7)
	}
}

func tryFaults(t *testing.T, stride int) {
	for _, p := range plays() {
		t.Run(p.name, func(t *testing.T) {
			runs := 0
			for i, f := range allFaults(perform(t, p)) {
				if i%stride != 0 {
					continue
				}
				perform(t, p, f)
				if t.Failed() {
					return
				}
				runs++
			}
			t.Logf("%d runs", runs)
		})
	}
}

func allFaults(calm *world) (all []fault) {
	for _, member := range everybody {
		for _, at := range calm.effects[member] {
			for _, what := range troubles {
				all = append(all, fault{at, what})
			}
		}
	}
	return all
}

func TestOldOrNewDataServesAfterSeveralTroubles(t *testing.T) {
	if testing.Short() {
		t.Skip("it plays many worlds")
	}
	for i, p := range plays() {
		t.Run(p.name, func(t *testing.T) {
			all, draw := allFaults(perform(t, p)), rand.New(rand.NewPCG(uint64(i), 0))
			for run := 0; run < *pairs && !t.Failed(); run++ {
				faults := make([]fault, 2+run%2)
				for i := range faults {
					faults[i] = all[draw.IntN(len(all))]
				}
				perform(t, p, faults...)
			}
		})
	}
}

func TestAStepThatKeepsFailingIsReported(t *testing.T) {
	p := plays()[0]
	calm := perform(t, p)
	if len(calm.stuck) > 0 {
		t.Fatalf("without a fault: %q", calm.stuck)
	}
	w := perform(t, p, fault{occasion{"a", "unshelve", 1}, keepsFailing})
	if want := fmt.Sprintf("%s: %v", cutover.Exchange, errDisk); !slices.Contains(w.stuck, want) {
		t.Errorf("reported: %q\n%s", w.stuck, strings.Join(w.story, "\n"))
	}
}

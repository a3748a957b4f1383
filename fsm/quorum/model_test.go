package quorum

import (
	"cmp"
	"fmt"
	"math/bits"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// The model is a primary p with its standbys, in every state that writes, streaming and the leader's steps can reach.
// Before each step any standbys may be connected, and any mode and count may be requested. A write of the key may take
// effect later than the leader knows, and a change of the setting may be interrupted. The leader may crash in each
// state.

var names = []events.NodeName{"a", "b", "c"}

// size is how many standbys there are, and how many positions of WAL.
type size struct{ standbys, depth int }

type set uint8

func (s set) list() (out []events.NodeName) {
	for i, n := range names {
		if s&(1<<i) != 0 {
			out = append(out, n)
		}
	}
	return out
}

func (s set) size() int { return bits.OnesCount8(uint8(s)) }

func setOf(list []events.NodeName) (s set) {
	for i, n := range names {
		if Has(list, n) {
			s |= 1 << i
		}
	}
	return s
}

// key is the sync key, setting synchronous_standby_names.
type (
	key struct {
		of     set
		quorum int
	}
	setting struct {
		of   set
		any  int
		hold bool
	}
)

func (k key) sync() events.Sync {
	return events.Sync{Leader: "p", Standbys: k.of.list(), Quorum: k.quorum}
}

// need is on how many standbys the key says that each commit is.
func (k key) need() int { return k.of.size() - k.quorum }

// need is for how many standbys a commit waits.
func (s setting) need() int { return cmp.Or(s.any, s.of.size()) }

// keepsTrue reports whether a commit that is acknowledged under the setting is on as many standbys as the key says.
func (s setting) keepsTrue(k key) bool {
	return s.hold || max(s.need()-(s.of&^k.of).size(), 0) >= k.need()
}

// known is what the leader knows, apart from the request.
type known struct {
	key   key
	waits setting
	// proven is set if it knows since when the setting is in effect. whole are the standbys that have flushed up to there.
	proven  bool
	whole   set
	settled bool
}

// request is what may change before each step.
type request struct {
	streams     set
	count       int
	any, strict bool
	// votes is set if all standbys heed a quorum in any mode.
	votes bool
}

func (z size) wishes() (out []request) {
	for streams := range set(1 << z.standbys) {
		for count := 1; count <= z.standbys; count++ {
			for mode := range 6 {
				out = append(out, request{streams, count, mode%3 == 2, mode >= 3, mode%3 > 0})
			}
		}
	}
	return out
}

func (k known) situation(x request) *Situation {
	inForce := events.SyncNames{Names: k.waits.of.list(), Any: k.waits.any, Hold: k.waits.hold}
	s := &Situation{
		Self: "p", Settled: k.settled, Key: k.key.sync(), InForce: inForce.Text(), Asked: inForce, Count: x.count, Any: x.any, Strict: x.strict,
	}
	if k.proven {
		s.Since = 2
	}
	id := map[bool]events.DataID{true: "data"}[x.votes]
	for _, n := range x.streams.list() {
		st := events.StandbyState{Name: n, State: "streaming", SyncState: "async", Flushed: 1, Replayed: 1}
		if Has(inForce.Names, n) {
			st.SyncState = "sync"
		}
		if Has(k.whole.list(), n) {
			st.Flushed = 2
		}
		m := events.Member{Name: n, State: "running", ReplicationState: "streaming", DataID: id}
		s.Members, s.Standbys = append(s.Members, m), append(s.Standbys, st)
	}
	for _, n := range s.Key.Standbys {
		s.Key.Data = append(s.Key.Data, events.SyncData{Member: n, ID: id})
	}
	return s
}

type world struct {
	known
	wal, acked, since int
	flushed           [3]int
	// late is a write of the key that may still take effect, if pending is set.
	late    key
	pending bool
}

// having are the standbys that have flushed up to there.
func (w world) having(at int) (s set) {
	for i, f := range w.flushed {
		if f >= at {
			s |= 1 << i
		}
	}
	return s
}

// move is a step without its texts.
type move struct {
	write, set bool
	key        key
	setting    setting
}

func moveOf(step Step) move {
	if n := step.Set; n != nil {
		return move{set: true, setting: setting{setOf(n.Names), n.Any, n.Hold && len(n.Names) == 0}}
	}
	return move{write: step.Write, key: key{setOf(step.Standbys), step.Quorum}}
}

// take returns the worlds that a step may lead to. The first is the one in which it succeeded.
func (w world) take(m move) []world {
	done, unsure := w, w
	switch {
	case m.set:
		done.waits, done.proven, done.since = m.setting, true, w.wal
		unsure.waits, unsure.proven, unsure.since = setting{hold: true}, false, 0
	case m.write:
		done.key, done.settled, done.pending, done.late = m.key, true, false, key{}
		unsure.settled, unsure.pending, unsure.late = false, true, m.key
	}
	return []world{done, unsure}
}

// happens returns the worlds that follow from events outside the leader's control.
func (w world) happens(z size) (out []world) {
	with := func(possible bool, change func(*world)) {
		n := w
		if possible {
			change(&n)
			out = append(out, n)
		}
	}
	with(w.wal < z.depth, func(n *world) { n.wal++ })
	with(w.acked < w.wal && !w.waits.hold && (w.having(w.acked+1)&w.waits.of).size() >= w.waits.need(), func(n *world) { n.acked++ })
	with(w.pending, func(n *world) { n.key, n.pending, n.late = w.late, false, key{} })
	with(true, func(n *world) { n.proven, n.since, n.settled = false, 0, false }) // its agent is restarted
	for i := range z.standbys {
		with(w.flushed[i] < w.wal, func(n *world) { n.flushed[i]++ })
	}
	return out
}

// lost describes what would be lost if the leader crashed now, and the standbys that lack commits elected one of
// themselves.
func (w world) lost() string {
	lacking := ^w.having(w.acked)
	// The key is false if more of its standbys lack a commit than its quorum allows. That is counted here too, because a
	// mistake in Elects could hide a loss.
	if (lacking&w.key.of).size() > w.key.quorum || Elects(w.key.sync(), lacking.list()) {
		return fmt.Sprintf("one of %s may lead and lacks what was acknowledged: %+v", lacking.list(), w)
	}
	return ""
}

func (w world) succeedable() bool { return w.key.of != 0 || w.waits.hold }

// explore visits all worlds. It returns what the leader can know in them, and the first loss.
func explore(z size, next func(*Situation) Step) (moves map[known]map[move]bool, worlds int, lost string) {
	moves = map[known]map[move]bool{}
	visited := map[world]bool{{}: true}
	for queue := []world{{}}; len(queue) > 0 && lost == ""; queue = queue[1:] {
		w := queue[0]
		if moves[w.known] == nil {
			moves[w.known] = map[move]bool{}
			for _, x := range z.wishes() {
				moves[w.known][moveOf(next(w.situation(x)))] = true
			}
		}
		after := w.happens(z)
		for m := range moves[w.known] {
			after = append(after, w.take(m)...)
		}
		for _, n := range after {
			n.whole = n.having(n.since) & set(1<<z.standbys-1)
			if !n.waits.hold {
				n.whole &= n.waits.of
			}
			if !visited[n] {
				visited[n] = true
				queue = append(queue, n)
			}
		}
		lost = w.lost()
	}
	return moves, len(visited), lost
}

func TestWhoeverMayLeadHasAllThatWasAcknowledgedAfterACrashAtAnyStep(t *testing.T) {
	for z, keys := range map[size]int{{2, 3}: 5, {3, 2}: 13} {
		if testing.Short() && z.standbys > 2 {
			continue
		}
		moves, worlds, lost := explore(z, (*Situation).Next)
		if lost != "" {
			t.Fatal(lost)
		}
		seen := map[key]bool{}
		for k := range moves {
			seen[k.key] = true
		}
		t.Logf("%+v: %d worlds", z, worlds)
		if len(seen) != keys {
			t.Errorf("%+v: %d of %d possible keys are reached", z, len(seen), keys)
		}
	}
}

// For each rule of the order, there is a world that loses a commit without it.
func TestAnotherOrderLosesWhatWasAcknowledged(t *testing.T) {
	for name, wrong := range map[string]func(*Situation) Step{
		"the setting is relaxed before the key": func(s *Situation) Step {
			if step, due := s.assign(s.Pick()); due && step.Set != nil {
				return step
			}
			return s.Next()
		},
		"a voter leaves the key before the setting": func(s *Situation) Step {
			if want, _ := s.Pick(); s.Key.Quorum > 0 && len(want.Names) == 1 {
				return Step{Write: true, Standbys: want.Names}
			}
			return s.Next()
		},
		"a write that may be on its way is not made void": func(s *Situation) Step {
			s.Settled = true
			return s.Next()
		},
		"the key claims more as soon as the setting does": func(s *Situation) Step {
			s.Since = min(s.Since, 1)
			return s.Next()
		},
	} {
		if _, _, lost := explore(size{2, 2}, wrong); lost == "" {
			t.Errorf("%s: nothing is ever lost", name)
		}
	}
}

// From every state, a few steps reach the requested configuration, and no further step follows. The key gets a quorum on the
// way only if the standbys heed it. In strict mode it then names a successor whenever commits can be acknowledged.
func TestKeyAndSettingComeToWhatIsAskedFor(t *testing.T) {
	z := size{2, 1}
	if !testing.Short() && testset.Extra(t, "three standbys") {
		z.standbys = 3
	}
	moves, _, _ := explore(z, (*Situation).Next)
	for from := range moves {
		for _, x := range z.wishes() {
			w := world{known: from}
			for steps := 0; ; steps++ {
				w.whole = x.streams
				m := moveOf(w.situation(x).Next())
				if m == (move{}) {
					break
				}
				if steps == 5 || !x.votes && w.key.quorum == 0 && m.key.quorum > 0 ||
					x.strict && x.votes && w.succeedable() && !w.take(m)[0].succeedable() {
					t.Fatalf("from %+v to %+v: step %d is %+v", from, x, steps, m)
				}
				w = w.take(m)[0]
			}
			there := len(x.streams.list())
			if there == 0 && x.strict && w.key == from.key && w.waits.keepsTrue(w.key) {
				continue // strict mode goes on waiting for the standbys that it had
			}
			if w.key.need() != min(x.count, there) || w.key.of != w.waits.of || x.any && w.key.of != x.streams {
				t.Fatalf("from %+v to %+v it comes to %+v only", from, x, w.known)
			}
		}
	}
}

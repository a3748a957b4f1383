package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/dcstest"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// wide writes the same name to three objects.
func wide(name string) []dcs.Write {
	return []dcs.Write{put(dcs.KeyLeader, name), put(dcs.KeySync, `{"leader":"`+name+`","more":1}`), put(dcs.KeyConfig, name)}
}

// agreed returns the name that a view has in all keys of wide. Patroni must see it too.
func (w *world) agreed(s *Store) string {
	w.Helper()
	v := w.view(s)
	leader, _ := v.Get(dcs.KeyLeader)
	name := string(leader.Value)
	for _, write := range wide(name) {
		kv, exists := v.Get(write.Key)
		if exists != (name != "") || exists && (string(kv.Value) != string(write.Value) || kv.Version != leader.Version) {
			w.Fatalf("the leader is %q at %d, but %s is %q at %d", name, leader.Version, write.Key, kv.Value, kv.Version)
		}
	}
	w.equal("Patroni's sync key", w.object(layout.Sync).Annotations["leader"], name)
	w.equal("Patroni's config key", w.object(layout.Config).Annotations["config"], name)
	return name
}

// atEachStep plays a scenario for each request of a commit, until it reports that the commit ended before that one.
func atEachStep(t *testing.T, on stage, name string, play func(w *world, step int) (reached bool)) {
	step := 0
	for reached := true; reached; step++ {
		reached = false
		t.Run(fmt.Sprint(name, "/", step), func(t *testing.T) { on(t, func(w *world) { reached = play(w, step) }) })
	}
	if step < 8 {
		t.Errorf("%s: only %d steps were played", name, step)
	}
}

// killedCommits kills the client at each request. That request is lost, or arrives at once, or after another client's
// read, or after another client's commit.
func killedCommits(t *testing.T, on stage) {
	for _, before := range []string{"", "old"} {
		for _, arrives := range []string{"never", "at once", "after a read", "after a commit"} {
			atEachStep(t, on, before+" "+arrives, func(w *world, step int) bool { return w.killCommit(before, arrives, step) })
		}
	}
}

func (w *world) killCommit(before, arrives string, step int) bool {
	victim, other := w.open(""), w.open("")
	if before != "" {
		w.commit(other, wide(before)...)
	}
	var inFlight func() error
	arrive := func(now string) {
		if inFlight != nil && arrives == now {
			_ = inFlight()
		}
	}
	tamper(victim, func(writes bool, send func() error) error {
		if step--; step >= 0 {
			return send()
		} else if step == -1 {
			inFlight = send
		}
		return unanswered(writes)
	})
	_, err := victim.Commit(w.Context(), dcs.Txn{Writes: wide("new")})
	if err == nil {
		w.equal("Patroni's sync key when the commit returns", w.object(layout.Sync).Annotations["leader"], "new")
	}
	arrive("at once")
	first := w.agreed(other)
	arrive("after a read")
	second := w.agreed(other)
	switch {
	case err == nil || first == "new":
		w.equal("a commit that has happened", []any{second, err == nil || errors.Is(err, dcs.ErrUnknown)}, "[new true]")
	case !errors.Is(err, dcs.ErrUnknown):
		w.fails(err, dcs.ErrUnavailable)
		w.equal("a commit that has not happened", second, before)
	}
	w.commit(other, wide("next")...)
	arrive("after a commit")
	w.equal("the next commit", w.agreed(other), "next")
	return inFlight != nil
}

// racedCommits has another program write before each request of a guarded commit.
func racedCommits(t *testing.T, on stage) {
	for _, annotation := range []string{"config", "unrelated"} {
		atEachStep(t, on, annotation, func(w *world, step int) bool {
			s := w.open("")
			w.commit(s, wide("old")...)
			overwritten := ""
			tamper(s, func(_ bool, send func() error) error {
				if step--; step == -1 {
					overwritten = w.object(layout.Config).Annotations["config"]
					w.patroni(layout.Config, annotation, "theirs")
				}
				return send()
			})
			_, err := s.Commit(w.Context(), dcs.Txn{Guards: []dcs.Guard{dcs.ValueIs(dcs.KeyConfig, "old")}, Writes: wide("new")})
			tamper(s, nil)
			want, raced := "new", step < 0 && annotation == "config"
			if raced {
				want = "theirs"
			}
			kv, _ := w.view(s).Get(dcs.KeyConfig)
			w.equal("the config key", string(kv.Value), want)
			w.equal(fmt.Sprint("success, with ", err), err == nil, !raced || overwritten == "new")
			return step < 0
		})
	}
}

func TestACommitSurvivesAKillAtEachStep(t *testing.T)  { killedCommits(t, simulated(false)) }
func TestACommitOverwritesNoOtherProgram(t *testing.T) { racedCommits(t, simulated(false)) }

// scattered puts the keys of a workload on all the objects. The conformance suite's own keys are only in the ledger.
type scattered struct{ dcs.Store }

var scatter = map[string]string{
	"p/0/0": dcs.KeyLeader, "p/0/1": dcs.KeySync, "p/1/0": dcs.KeyConfig, "p/1/1": dcs.KeyFailover,
	"p/2/0": dcs.KeyInitialize, "p/2/1": dcs.KeyStatus, "p/3/0": dcs.KeyHistory, "p/3/1": dcs.KeyFailsafe,
}

func (s scattered) Commit(ctx context.Context, t dcs.Txn) (events.Revision, error) {
	for i := range t.Guards {
		t.Guards[i].Key = scatter[t.Guards[i].Key]
	}
	for i := range t.Writes {
		t.Writes[i].Key = scatter[t.Writes[i].Key]
	}
	return s.Store.Commit(ctx, t)
}

func (s scattered) View(ctx context.Context, c dcs.Consistency) (dcs.View, error) {
	v, err := s.Store.View(ctx, c)
	for name, key := range scatter {
		if kv, ok := v.Get(key); ok {
			kv.Key = name
			v.KVs = append(v.KVs, kv)
		}
	}
	return v, err
}

func TestHistoriesOverAllObjectsAreLinearizable(t *testing.T) {
	for seed := range uint64(6) {
		simulated(false)(t, func(w *world) {
			var (
				mu     sync.Mutex
				late   sync.WaitGroup
				stores []dcs.Store
			)
			rng := rand.New(rand.NewPCG(seed, 0))
			for range 2 {
				s := w.open("")
				tamper(s, func(writes bool, send func() error) error {
					mu.Lock()
					delay, lost := time.Duration(rng.Int64N(int64(10*time.Millisecond))), rng.IntN(100) == 0
					mu.Unlock()
					routines.Pause(w.Context(), delay)
					if !lost {
						return send()
					}
					late.Go(func() { routines.Pause(w.Context(), 5*delay); _ = send() })
					return unanswered(writes)
				})
				stores = append(stores, scattered{s})
			}
			ops := dcstest.Workload(w.Context(), stores, "p", dcstest.Pace{Timeout: time.Minute, Lasts: time.Second, Least: 150})
			late.Wait()
			dcstest.Check(w, ops, 150)
		})
	}
}

func (w *world) tooLargeAValueChangesNothing() {
	s := w.open("")
	w.commit(s, wide("old")...)
	large := strings.Repeat("x", 150<<10)
	w.commit(s, put(dcs.KeyHistory, large))
	_, err := s.Commit(w.Context(), dcs.Txn{Writes: []dcs.Write{put(dcs.KeyConfig, large)}})
	w.fails(err, dcs.ErrBroken)
	w.equal("the keys", w.agreed(s), "old")
}

func (w *world) aRepeatedSwapIsNoRefusal() {
	s := w.open("")
	tamper(s, func(_ bool, send func() error) error { _ = send(); return send() })
	_, err := s.Commit(w.Context(), dcs.Txn{Guards: []dcs.Guard{{Key: "k", Absent: true}}, Writes: []dcs.Write{put("k", "v")}})
	w.fails(err, dcs.ErrUnknown)
}

func (w *world) anAbandonedNoteIsFinishedForWatchers() {
	victim, dead := w.open(""), false
	views, err := w.open("").Watch(w.Context())
	w.must(err)
	tamper(victim, func(writes bool, send func() error) error {
		if dead {
			return dcs.ErrUnavailable
		}
		dead = writes
		return send()
	})
	_, err = victim.Commit(w.Context(), dcs.Txn{Writes: wide("new")})
	w.fails(err, dcs.ErrUnknown)
	v := w.watched(views, dcs.KeyLeader)
	w.equal("the sync key in the first view with the leader", dcs.Decode(v).Sync.Leader, "new")
	w.equal("Patroni's sync key", w.object(layout.Sync).Annotations["leader"], "new")
}

// watched returns the first view that has a key.
func (w *world) watched(views <-chan dcs.View, key string) dcs.View {
	w.Helper()
	for timeout := time.After(30 * time.Second); ; {
		select {
		case v := <-views:
			if _, ok := v.Get(key); ok {
				return v
			}
		case <-timeout:
			w.Fatalf("the watch shows no key %s", key)
		}
	}
}

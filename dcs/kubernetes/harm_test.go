package kubernetes

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// beforeWrite calls f before the client's next write.
func beforeWrite(s *Store, f func()) {
	tamper(s, func(writes bool, send func() error) error {
		if writes {
			tamper(s, nil)
			f()
		}
		return send()
	})
}

func (w *world) wait(d time.Duration) { routines.Pause(w.Context(), d) }

func TestAPatroniThatLeadsHasTimeForItsRetry(t *testing.T) {
	simulated(false)(t, func(w *world) {
		w.patroni(layout.Leader, "leader", "n1", "ttl", "30")
		members := []*Store{w.join("n2", "replica", forever), w.join("n3", "replica", forever)}
		var all sync.WaitGroup
		for _, s := range members {
			all.Go(func() { w.commit(s, put(dcs.KeyConfig, "{}")); w.commit(s, put(dcs.KeyTerm, "{}")) })
		}
		ctx, cancel := context.WithTimeout(w.Context(), 10*time.Second)
		defer cancel()
		var at []time.Time
		w.must(w.server.Watch(ctx, members[0].objects.of, w.object(layout.Leader).Version, func(o layout.Object, _ bool) {
			if o.Name == w.Name(layout.Leader) {
				at = append(at, time.Now())
			}
		}))
		all.Wait()
		for i := range max(len(at)-1, 5) {
			w.equal("the pause between writes", at[i+1].Sub(at[i]) >= 300*time.Millisecond, true)
		}
		term := w.cluster(members[0]).Term
		w.patroniRenews("n1")
		w.equal("the term after a renewal", w.cluster(members[0]).Term, term)
	})
}

func TestMembersOfBothResourcesThatJoinAtOnceNeitherLeadNorRemoveEachOther(t *testing.T) {
	simulated(true)(t, func(w *world) {
		w.addPod("n2")
		var n1 *Store
		n2 := w.open("n2")
		w.Endpoints = false
		beforeWrite(n2, func() { n1 = w.join("n1", "replica", ttl) })
		_, err := n2.Grant(w.Context(), "n2", ttl)
		w.must(err)
		acquire := func(s *Store) error {
			w.must(w.renew(s, events.LeaseID(s.cfg.Pod)))
			_, err := s.Commit(w.Context(), dcs.Txn{Guards: []dcs.Guard{{Key: dcs.KeyLeader, Absent: true}}, Writes: []dcs.Write{lock(s.cfg.Pod)}})
			return err
		}
		w.during(3*ttl, func() {
			w.fails(acquire(n1), dcs.ErrUnavailable)
			w.fails(acquire(n2), dcs.ErrUnavailable)
			before := w.get("pods", "n1").Version
			w.wait(2 * courtesy)
			w.equal("the other member's pod", w.get("pods", "n1").Version, before)
		})
		w.must(n2.Close())
		w.await("the survivor leads", func() bool { return acquire(n1) == nil })
	})
}

func TestTheServiceGetsAPodsNewAddress(t *testing.T) {
	simulated(true)(t, func(w *world) {
		w.addPod("n1")
		s, m := w.open("n1"), w.server.(*model)
		s.cfg.PodIP = ""
		for _, ip := range []string{"10.98.0.1", "10.98.0.7"} {
			pod := w.get("pods", "n1")
			pod.Status.PodIP = ip
			m.mu.Lock()
			m.record(change{resource: "pods", Object: pod})
			m.mu.Unlock()
			w.wait(time.Second)
			_, _ = s.Grant(w.Context(), "n1", forever) // it is refused the second time
			w.must(w.renew(s, "n1"))
		}
		w.commit(w.open(""), lock("n1"))
		w.routes("10.98.0.7")
	})
}

func TestOnlyTheLeadersOwnWriteStandsInForARenewal(t *testing.T) {
	simulated(false)(t, func(w *world) {
		leader := w.join("n1", "primary", forever)
		for _, writer := range []*Store{leader, w.open("")} {
			w.wait(time.Second)
			var written events.Revision
			before := w.object(layout.Leader).Annotations["renewTime"]
			beforeWrite(leader, func() {
				written, _ = writer.Commit(w.Context(), dcs.Txn{
					Guards: []dcs.Guard{{Key: dcs.KeyLeader, Lease: "n1"}}, Writes: []dcs.Write{put(dcs.KeyStatus, "{}")},
				})
			})
			w.must(w.renew(leader, "n1"))
			o := w.object(layout.Leader)
			w.equal("renewed, by that write", []bool{o.Annotations["renewTime"] != before, o.Version == written}, []bool{true, writer == leader})
		}
	})
}

// webhook fails the writes of pods after a delay, once that is set.
type webhook struct {
	server
	delay atomic.Int64
}

func (h *webhook) Write(ctx context.Context, resource string, p layout.Patch) (layout.Object, error) {
	if delay := time.Duration(h.delay.Load()); delay > 0 && resource == "pods" {
		routines.Pause(ctx, delay)
		return layout.Object{}, dcs.ErrUnknown
	}
	return h.server.Write(ctx, resource, p)
}

func TestPodsThatCannotBeWrittenEndNoLeaseAndDelayNoFailover(t *testing.T) {
	simulated(false)(t, func(w *world) {
		hook := &webhook{server: w.server}
		w.server = hook
		n2, n3 := w.join("n2", "replica", forever), w.join("n3", "replica", ttl)
		began := time.Now()
		w.must(w.join("n1", "primary", 4*ttl).Close())
		hook.delay.Store(1)
		w.during(2*ttl, func() { _ = w.renew(n3, "n3") })
		w.equal("members", len(w.cluster(n2).Members), 3)
		w.must(n3.Close())
		hook.delay.Store(int64(choreTimeout))
		w.await("the lock expires", func() bool { return !w.cluster(n2).Leader.Locked() })
		w.equal("its time", time.Since(began).Round(time.Second), 4*ttl)
	})
}

func TestAnOperatorsAnnotationEndsNoVote(t *testing.T) {
	simulated(false)(t, func(w *world) {
		s := w.join("n1", "primary", forever)
		version := w.commit(s, put(dcs.KeySync, `{"leader":"n1"}`))
		w.patroni(layout.Sync, "team", "a")
		w.equal("the sync key's version", w.cluster(s).Sync.Version, version)
	})
}

func TestPatronisClaimIsNotTakenForOurs(t *testing.T) {
	simulated(false)(t, func(w *world) {
		s := w.open("")
		beforeWrite(s, func() {
			claim := layout.Swap(w.Name(layout.Config), layout.Object{})
			claim.Annotations["initialize"] = new("")
			_, err := s.write(w.Context(), claim)
			w.must(err)
		})
		_, err := s.Commit(w.Context(), dcs.ClaimInitialize("n1"))
		w.fails(err, dcs.ErrUnknown)
		w.equal("the bootstrapper", w.cluster(s).Initialize.By, "")
	})
}

func TestAClosedNoteDoesNotRunAgain(t *testing.T) {
	simulated(false)(t, func(w *world) {
		s, open := w.open(""), ""
		w.commit(s, put(dcs.KeySync, `{"leader":"n1"}`))
		beforeWrite(s, func() { beforeWrite(s, func() { open = w.object(layout.Leader).Annotations["regent-ledger"] }) })
		w.commit(s, put(dcs.KeySync, `{"leader":"n1","sync_standby":"n2"}`))
		w.commit(s, put(dcs.KeySync, `{"leader":"n1"}`))
		w.patroni(layout.Leader, "regent-ledger", open)
		w.equal("standbys", w.cluster(s).Sync.Standbys, "[]")
	})
}

func TestAMembersKeyIsPutBack(t *testing.T) {
	simulated(false)(t, func(w *world) {
		s := w.join("n1", "replica", forever)
		before := fmt.Sprint(w.cluster(s).Members)
		w.annotate("pods", "n1", "status", "")
		w.await("the key is back", func() bool { return fmt.Sprint(w.cluster(s).Members) == before })
	})
}

func TestAWatchShowsThatAPodIsTerminatingAndItsGracePeriod(t *testing.T) {
	simulated(false)(t, func(w *world) {
		views, err := w.join("n1", "replica", forever).Watch(w.Context())
		w.must(err)
		for _, c := range []struct {
			deletion *int64
			want     string
		}{{nil, "30s "}, {new(int64(10)), "10s its pod is terminating"}, {new(int64(0)), "2s its pod is terminating"}} {
			pod, m := w.get("pods", "n1"), w.server.(*model)
			pod.Spec.Grace, pod.DeletionGrace = 30, c.deletion
			m.mu.Lock()
			m.record(change{resource: "pods", Object: pod})
			m.mu.Unlock()
			w.wait(time.Second)
			member, _ := dcs.Decode(<-views).Member("n1")
			w.equal("the grace period and the bar", fmt.Sprint(member.Grace, " ", member.Barred), c.want)
		}
	})
}

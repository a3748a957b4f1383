package kubernetes

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
)

func scenarios(t *testing.T, on stage) {
	for _, s := range []struct {
		name string
		play func(*world)
	}{
		{"too large a value changes nothing", (*world).tooLargeAValueChangesNothing},
		{"a repeated swap is no refusal", (*world).aRepeatedSwapIsNoRefusal},
		{"an abandoned note is finished for watchers", (*world).anAbandonedNoteIsFinishedForWatchers},
		{"Patroni's annotations are read and written", (*world).patronisAnnotations},
		{"a Patroni that leads is left alone until it dies", (*world).patroniLeads},
		{"a pod changes between Patroni and Regent", (*world).programsAreExchanged},
		{"labels and address follow the primary", (*world).serviceFollows},
		{"an outage of the API server ends no lease", (*world).outage},
		{"a stalled watch ends no lease, and is restarted", (*world).stalledWatch},
		{"a new pod waits for the lease of its namesake", (*world).namesake},
		{"lost objects are noticed", (*world).lostObjects},
		{"old annotations are noticed", (*world).oldAnnotations},
		{"an object with other labels is not taken", (*world).otherLabels},
	} {
		t.Run(s.name, func(t *testing.T) { on(t, s.play) })
	}
}

func TestScenariosOnConfigMaps(t *testing.T) { scenarios(t, simulated(false)) }
func TestScenariosOnEndpoints(t *testing.T)  { scenarios(t, simulated(true)) }

func (w *world) patronisAnnotations() {
	s := w.join("n1", "primary", forever)
	w.commit(s, put(dcs.KeyStatus, `{"optime":7,"slots":{"a":5},"retain_slots":["n1"],"current_site":"east"}`),
		dcs.Put(dcs.KeySync, dcs.EncodeSync("n1", 1, []events.NodeName{"n2", "n3"})), put(dcs.KeyFailover, `{"member":"n2"}`))
	w.commit(s, dcs.ClaimInitialize("n1").Writes...)
	config := w.commit(s, put(dcs.KeyConfig, `{"ttl":30}`))
	l, sync := w.object(layout.Leader).Annotations, w.object(layout.Sync).Annotations
	w.equal("the leader object", []string{l["leader"], l["ttl"], l["transitions"], l["optime"], l["slots"], l["retain_slots"]},
		`[n1 3600 0 7 {"a":5} ["n1"]]`)
	w.equal("the sync object", []string{sync["leader"], sync["quorum"], sync["sync_standby"]}, "[n1 1 n2,n3]")
	w.must(w.renew(s, "n1"))
	w.equal("a renewal shows", w.object(layout.Leader).Annotations["renewTime"] != l["renewTime"], true)
	was := w.cluster(s)
	w.equal("Regent's own fields", []any{was.Status.CurrentSite, was.Initialize.By, was.Config.Version}, []any{"east", "n1", config})

	w.patroni(layout.Leader, "optime", "9")
	w.patroni(layout.Sync, "sync_standby", "007", "quorum", "")
	w.patroni(layout.Failover, "member", "")
	w.patroni(layout.Config, "config", `{"pause":true}`)
	paused := w.cluster(s).Config.Version
	w.patroni(layout.Config, "config", `{"ttl":30}`)
	c := w.cluster(s)
	w.equal("status", []any{uint64(c.Status.Optime), len(c.Status.Slots), c.Status.RetainSlots, c.Status.CurrentSite}, "[9 1 [n1] ]")
	w.equal("sync", []any{c.Sync.Standbys, c.Sync.Quorum, c.Sync.Version > was.Sync.Version}, "[[007] 0 true]")
	w.equal("failover", []any{c.Failover.Pending(), c.Failover.Version > was.Failover.Version}, "[false true]")
	w.equal("a former value has a new version", c.Config.Version > paused, true)
	w.equal("untouched keys", []any{c.Leader, c.Initialize}, []any{was.Leader, was.Initialize})
	w.commit(s, put(dcs.KeyHistory, "[]"))
	now := w.cluster(w.open(""))
	w.equal("versions after another commit", []any{now.Config, now.Sync, now.Failover}, []any{c.Config, c.Sync, c.Failover})
}

func (w *world) patroniRenews(name string) {
	now := time.Now().UnixNano()
	w.patroni(layout.Leader, "leader", name, "acquireTime", "then", "ttl", "3", "renewTime", fmt.Sprint(now), "optime", fmt.Sprint(now))
}

func (w *world) patroniLeads() {
	s := w.join("n2", "replica", ttl)
	w.addPod("n1")
	w.annotate("pods", "n1", "status", `{"state":"running"}`)
	var last time.Time
	both := func() { last = time.Now(); w.patroniRenews("n1"); w.must(w.renew(s, "n2")); w.wait(time.Second) }
	ledger := func() string { return w.object(layout.Leader).Annotations["regent-ledger"] }
	written := ledger()
	w.await("the lock is recorded", func() bool { both(); return ledger() != written })
	written, leader := ledger(), w.cluster(s).Leader
	w.during(3*ttl/2, both)
	c := w.cluster(s)
	w.equal("the ledger", ledger(), written)
	w.equal("the cluster", []any{c.Leader, len(c.Members), c.Status.Version > c.Leader.Version}, []any{leader, 2, true})

	w.await("the lock expires", func() bool { w.must(w.renew(s, "n2")); return !w.cluster(s).Leader.Locked() })
	w.equal("it lasted its ttl", time.Since(last) >= ttl, true)
	w.await("the dead member is gone", func() bool { w.must(w.renew(s, "n2")); return len(w.cluster(s).Members) == 1 })
	w.equal("it lasted another ttl", time.Since(last) >= 2*ttl, true)
}

func TestAPatroniWhosePortIsOpenIsNotSilent(t *testing.T) {
	w := &world{T: t}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	w.must(err)
	s, url := w.open(""), "http://"+l.Addr().String()+"/patroni"
	w.equal("an open port", s.listens(url), true)
	w.must(l.Close())
	w.equal("a closed port", s.listens(url), false)
}

func (w *world) programsAreExchanged() {
	w.addPod("n1")
	w.patroniRenews("n1")
	s := w.open("n1")
	id := w.cluster(s).Leader.Lease
	l, err := s.Renew(w.Context(), id)
	w.must(err)
	w.equal("the adopted lease", l, dcs.Lease{ID: id, TTL: ttl, Keys: []string{dcs.KeyLeader}})
	w.routes("10.98.0.1")
	_, err = s.Grant(w.Context(), "n1", forever)
	w.must(err)
	w.commit(s, lock("n1"), status("n1", "primary", "running"))

	w.patroniRenews("n1")
	w.annotate("pods", "n1", "status", `{"state":"running"}`)
	w.must(s.Revoke(w.Context(), "n1"))
	c := w.cluster(s)
	w.equal("Patroni's keys after the end of Regent's lease", []any{c.Leader.Name, len(c.Members)}, "[n1 1]")
}

// routes checks the address in the leader's Endpoints.
func (w *world) routes(want string) {
	w.Helper()
	got := ""
	for _, s := range w.object(layout.Leader).Subsets {
		got += s.Addresses[0].IP
		w.equal("the port", s.Ports[0].Port, 5432)
	}
	if w.Endpoints {
		w.equal("the Service's address", got, want)
	}
}

func (w *world) labels(pod string) string {
	l := w.get("pods", pod).Labels
	return l["role"] + "/" + l["tmp"] + "/" + l["new"]
}

func (w *world) serviceFollows() {
	n1, n2 := w.join("n1", "primary", forever), w.join("n2", "replica", ttl)
	w.equal("labels", w.labels("n1")+w.labels("n2"), "primary/primary/replica/replica/")
	w.routes("10.98.0.1")

	w.commit(n1, lock("n2"))
	w.routes("10.98.0.2")
	w.equal("before the promotion", w.labels("n2"), "replica/replica/")
	w.commit(n2, status("n2", "primary", "running"))
	w.commit(n1, status("n1", "replica", "creating replica"))
	w.equal("after the hand-over", w.labels("n1")+w.labels("n2"), "//yesprimary/primary/")

	w.must(n2.Close())
	w.await("the dead leader's status is removed", func() bool { return w.get("pods", "n2").Annotations["status"] == "" })
	w.equal("without a successor", w.labels("n2"), "primary/primary/")
	w.routes("10.98.0.2")
	w.commit(n1, lock("n1"))
	w.await("the dead leader has no label", func() bool { return w.labels("n2") == "//" })
	w.routes("10.98.0.1")

	w.must(n1.Revoke(w.Context(), "n1"))
	w.routes("")
	w.equal("after a clean stop", w.labels("n1")+w.get("pods", "n1").Annotations["status"], "//")
}

func (w *world) outage() {
	n2, n1 := w.join("n2", "replica", forever), w.join("n1", "primary", ttl)
	w.must(w.renew(n1, "n1"))
	for _, s := range []*Store{n1, n2} {
		tamper(s, func(bool, func() error) error { return dcs.ErrUnavailable })
	}
	w.during(2*ttl, func() {
		w.fails(w.renew(n1, "n1"), dcs.ErrUnavailable)
		w.fails(w.renew(n2, "n2"), dcs.ErrUnavailable)
	})
	tamper(n2, nil)
	lasted := w.await("the lock expires", func() bool { return !w.cluster(n2).Leader.Locked() })
	w.equal(fmt.Sprint("the leader had time to renew, in ", lasted), lasted > ttl/2, true)
}

func (w *world) stalledWatch() {
	n2, n1, n3 := w.join("n2", "replica", forever), w.join("n1", "primary", ttl), w.join("n3", "replica", ttl)
	views, err := n2.Watch(w.Context())
	w.must(err)
	w.watched(views, "members/n3")
	n2.server.(*link).deaf.Store(true)
	w.during(3*ttl/2, func() { w.must(w.renew(n1, "n1")); w.must(w.renew(n3, "n3")) })
	w.commit(n1, put("k", "v"))
	w.must(w.renew(n2, "n2"))
	w.watched(views, "k")
}

func (w *world) namesake() {
	old := w.join("n1", "primary", ttl)
	renewed := time.Now()
	w.must(w.renew(old, "n1"))
	standby := w.open("")
	leaderIsListed := func() bool { _, ok := w.cluster(standby).Member("n1"); return ok }
	w.equal("the leader has a key", leaderIsListed(), true)
	w.remove("pods", "n1")
	w.equal("it outlasts its pod", leaderIsListed(), true)
	w.addPod("n1")
	w.equal("also beside the next one", leaderIsListed(), true)
	next := w.open("n1")
	w.fails(w.renew(next, "n1"), dcs.ErrUnavailable)
	w.fails(next.Revoke(w.Context(), "n1"), dcs.ErrUnavailable)
	_, err := old.Commit(w.Context(), dcs.Txn{Writes: []dcs.Write{status("n1", "primary", "running")}})
	w.equal("the old pod's write to the new one", []any{err != nil, w.labels("n1")}, "[true //]")
	w.await("the lock expires", func() bool { _ = w.renew(old, "n1"); return !w.cluster(next).Leader.Locked() })
	w.equal("it lasted its ttl", time.Since(renewed) >= ttl, true)
	w.equal("the key ends with the lock", leaderIsListed(), false)
	w.fails(w.renew(old, "n1"), errSuperseded)
	w.equal("the two pods are told apart", old.Instance("n1") != next.Instance("n1"), true)
}

func (w *world) lostObjects() {
	s := w.join("n1", "primary", forever)
	w.commit(s, dcs.BeginTerm(dcs.Txn{Writes: []dcs.Write{put(dcs.KeySync, `{"leader":"n1"}`)}}, 5, 0).Writes...)
	w.remove(w.Resource(), w.Name(layout.Sync))
	w.must(w.renew(s, "n1"))
	w.equal("the term without the sync object", w.cluster(s).Term.Number, 0)
	_, err := s.Commit(w.Context(), dcs.BeginTerm(dcs.Txn{}, 6, 0))
	w.must(err)
	w.equal("the term that was written back", w.cluster(s).Term.Number, 6)

	w.remove(w.Resource(), w.Name(layout.Leader))
	w.fails(w.renew(s, "n1"), dcs.ErrReplaced)
	fresh := w.open("")
	w.commit(fresh, put("k", "v"))
	w.equal("members in the new store", len(w.cluster(fresh).Members), 0)
	w.fails(w.renew(s, "n1"), dcs.ErrReplaced)
}

// Zalando's operator reads all annotations, and writes them back without a guard.
func (w *world) oldAnnotations() {
	n1, n2 := w.join("n1", "primary", forever), w.join("n2", "replica", forever)
	var saved []string
	for name, value := range w.object(layout.Leader).Annotations {
		saved = append(saved, name, value)
	}
	w.must(w.renew(n1, "n1"))
	w.patroni(layout.Leader, saved...)
	w.must(w.renew(n1, "n1"))
	w.commit(n1, lock("n2"))
	w.must(w.renew(n2, "n2"))
	w.patroni(layout.Leader, saved...)
	w.fails(w.renew(n1, "n1"), dcs.ErrReplaced)
	w.fails(w.renew(n2, "n2"), dcs.ErrReplaced)
}

func (w *world) otherLabels() {
	_, err := w.server.Write(w.Context(), w.Resource(), layout.Patch{Name: w.Name(layout.Leader)})
	w.must(err)
	w.commit(w.open(""), put("k", "v"))
	stranger := w.open("")
	stranger.cfg.Labels["team"] = "other"
	_, err = stranger.Grant(w.Context(), "", ttl)
	w.fails(err, dcs.ErrBroken)
	_, err = w.open("n7").Grant(w.Context(), "", ttl)
	w.fails(err, dcs.ErrBroken)
}

func TestNoLeaseIsGrantedBesideALiveLockOfTheOtherResource(t *testing.T) {
	simulated(false)(t, func(w *world) {
		s := w.open("")
		w.Endpoints = true
		grant := func() error { _, err := s.Grant(w.Context(), "", ttl); return err }
		w.during(3*ttl, func() { w.patroniRenews("n1"); w.fails(grant(), dcs.ErrUnavailable) })
		w.await("a lease is granted beside the dead lock", func() bool { return grant() == nil })
	})
}

func TestARestoredCopyHasNoVersionsOfItsOrigin(t *testing.T) {
	simulated(false)(t, func(w *world) {
		w.patroni(layout.Leader, "regent-ledger", `{"format":1,"uid":"other","keys":{"k":{"created":900,"version":901,"text":"v"}}}`)
		v := w.view(w.open(""))
		w.equal("keys", v.KVs, []dcs.KV{{Key: "k", Value: []byte("v"), Created: v.Revision, Version: v.Revision}})
		for _, ledger := range []string{`{"format":2}`, `{"keys":`} {
			w.patroni(layout.Leader, "regent-ledger", ledger)
			_, err := w.open("").View(w.Context(), dcs.Linearizable)
			w.fails(err, dcs.ErrBroken)
		}
	})
}

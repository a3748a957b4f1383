package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/sandbox/kube"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	ttl     = 3 * time.Second
	forever = time.Hour
)

// A world is one cluster on a simulated or a real API server.
type world struct {
	*testing.T
	layout.Cluster
	server server
	// cancelsWrites is set if a write ends with its context. Otherwise it may arrive later.
	cancelsWrites bool
	// addPod and remove need rights that members lack.
	addPod func(name string)
	remove func(resource, name string)
}

// A stage plays a scenario in a new world.
type stage func(t *testing.T, play func(*world))

// simulated worlds have virtual time.
func simulated(endpoints bool) stage {
	return func(t *testing.T, play func(*world)) {
		synctest.Test(t, func(t *testing.T) {
			m := &model{objects: map[[2]string]layout.Object{}}
			w := &world{T: t, Scope: "demo", Endpoints: endpoints, server: m, remove: m.remove}
			w.addPod = func(name string) { w.annotate("pods", name) }
			play(w)
		})
	}
}

// served worlds share a namespace that is named after the resource.
func served(t *testing.T, k *testcluster.APIServer, resource string) stage {
	k.Namespace(t, resource, resource)
	client, err := newAPIClient(apiLogin{Kubeconfig: k.Kubeconfig(t, k.Addr(), k.Token(t, resource, ""))}, resource, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return func(t *testing.T, play func(*world)) {
		w := &world{T: t, Scope: "demo", Endpoints: resource == "endpoints", server: client}
		w.addPod = func(name string) { k.Pod(t, resource, name, map[string]string{"cluster-name": w.Scope}, "10.98.0.9") }
		w.remove = func(what, name string) {
			k.Admin(t, http.MethodDelete, kube.Path(resource, what, name)+"?gracePeriodSeconds=0", "")
		}
		t.Cleanup(func() { w.remove(resource, ""); w.remove("pods", "") })
		play(w)
	}
}

// A link lies between a client and the server. Its tamper function, if set, decides whether and when a request is sent.
// While it is deaf, watches show nothing.
type link struct {
	server
	tamper atomic.Pointer[func(writes bool, send func() error) error]
	deaf   atomic.Bool

	cancelsWrites bool
}

func (l *link) pass(writes bool, send func() error) error {
	if tamper := l.tamper.Load(); tamper != nil {
		return (*tamper)(writes, send)
	}
	return send()
}

func (l *link) List(ctx context.Context, s selection) (list layout.List, err error) {
	err = l.pass(false, func() (err error) { list, err = l.server.List(ctx, s); return err })
	return list, err
}

func (l *link) Write(ctx context.Context, resource string, p layout.Patch) (o layout.Object, err error) {
	if !l.cancelsWrites {
		ctx = context.WithoutCancel(ctx)
	}
	err = l.pass(!p.DryRun, func() (err error) { o, err = l.server.Write(ctx, resource, p); return err })
	return o, err
}

func (l *link) Watch(ctx context.Context, s selection, after events.Revision, changed func(layout.Object, bool)) error {
	stalled := false
	return l.server.Watch(ctx, s, after, func(o layout.Object, gone bool) {
		if stalled = stalled || l.deaf.Load(); !stalled {
			changed(o, gone)
		}
	})
}

func (*link) Close() {}

func tamper(s *Store, f func(writes bool, send func() error) error) {
	s.server.(*link).tamper.Store(nil)
	if f != nil {
		s.server.(*link).tamper.Store(&f)
	}
}

func unanswered(writes bool) error {
	if writes {
		return dcs.ErrUnknown
	}
	return dcs.ErrUnavailable
}

// open returns a client. A pod is named like n1, and then has the address 10.98.0.1.
func (w *world) open(pod string) *Store {
	c := Config{Scope: w.Scope, UseEndpoints: w.Endpoints, Pod: pod, TmpRoleLabel: "tmp", BootstrapLabels: map[string]string{"new": "yes"}}
	if pod != "" {
		c.PodIP = "10.98.0." + pod[1:]
	}
	began := time.Now().Add(-time.Hour)
	l := &link{server: w.server, cancelsWrites: w.cancelsWrites}
	s := newStore(c.withDefaults(), l, func() events.Instant { return events.Instant(time.Since(began)) })
	w.Cleanup(func() { w.must(s.Close()) })
	return s
}

// join creates a pod, whose member gets a lease of the same name and publishes its role. A primary takes the lock.
func (w *world) join(pod, role string, ttl time.Duration) *Store {
	w.Helper()
	w.addPod(pod)
	s := w.open(pod)
	_, err := s.Grant(w.Context(), events.LeaseID(pod), ttl)
	w.must(err)
	if role == "primary" {
		w.commit(s, lock(pod))
	}
	w.commit(s, status(pod, role, "running"))
	return s
}

func lock(pod string) dcs.Write {
	return dcs.Write{Key: dcs.KeyLeader, Value: []byte(pod), Lease: events.LeaseID(pod)}
}

func status(pod, role, state string) dcs.Write {
	return dcs.Write{Key: dcs.KeyMembers + pod, Value: dcs.EncodeMember(dcs.MemberData{Role: role, State: state}), Lease: events.LeaseID(pod)}
}

func put(key, value string) dcs.Write { return dcs.Put(key, []byte(value)) }

func (w *world) must(err error) {
	w.Helper()
	w.fails(err, nil)
}

func (w *world) fails(err, class error) {
	w.Helper()
	if !errors.Is(err, class) {
		w.Fatalf("got the error %v, want %v", err, class)
	}
}

func (w *world) equal(what string, got, want any) {
	w.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func (w *world) commit(s *Store, writes ...dcs.Write) events.Revision {
	w.Helper()
	revision, err := s.Commit(w.Context(), dcs.Txn{Writes: writes})
	w.must(err)
	return revision
}

func (w *world) renew(s *Store, id events.LeaseID) error {
	_, err := s.Renew(w.Context(), id)
	return err
}

func (w *world) view(s *Store) dcs.View {
	w.Helper()
	v, err := s.View(w.Context(), dcs.Linearizable)
	w.must(err)
	return v
}

func (w *world) cluster(s *Store) events.ClusterView { return dcs.Decode(w.view(s)) }

func (w *world) get(resource, name string) layout.Object {
	w.Helper()
	list, err := w.server.List(w.Context(), selection{Resource: resource, Name: name})
	w.must(err)
	return list.Items[name]
}

func (w *world) object(h layout.Home) layout.Object { return w.get(w.Resource(), w.Name(h)) }

// annotate writes names and values as another program would. An empty value removes its name.
func (w *world) annotate(resource, name string, pairs ...string) {
	w.Helper()
	p := layout.Swap(name, w.get(resource, name))
	p.Version, p.Labels["cluster-name"] = 0, &w.Scope
	for i := 0; i < len(pairs); i += 2 {
		p.Annotations[pairs[i]] = nil
		if pairs[i+1] != "" {
			p.Annotations[pairs[i]] = &pairs[i+1]
		}
	}
	_, err := w.server.Write(w.Context(), resource, p)
	w.must(err)
}

func (w *world) patroni(h layout.Home, pairs ...string) {
	w.annotate(w.Resource(), w.Name(h), pairs...)
}

// await returns how long it took until a condition held.
func (w *world) await(what string, holds func() bool) time.Duration {
	w.Helper()
	began := time.Now()
	for !holds() {
		if time.Since(began) > 30*time.Second {
			w.Fatalf("waited in vain until %s", what)
		}
		routines.Pause(w.Context(), 100*time.Millisecond)
	}
	return time.Since(began)
}

// during repeats a step for that long.
func (w *world) during(d time.Duration, step func()) {
	for end := time.Now().Add(d); time.Now().Before(end); routines.Pause(w.Context(), ttl/10) {
		step()
	}
}

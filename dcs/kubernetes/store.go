package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
)

// server is an api.Client, or a simulated one.
type server interface {
	List(ctx context.Context, s selection) (layout.List, error)
	Watch(ctx context.Context, s selection, after events.Revision, changed func(o layout.Object, gone bool)) error
	Write(ctx context.Context, resource string, p layout.Patch) (layout.Object, error)
	Bypass(ctx context.Context) error
	Close()
}

// Store is a client of one cluster's objects. It implements dcs.Store.
type Store struct {
	cfg     Config
	cluster layout.Cluster
	server  server
	now     func() events.Instant

	objects, pods *mirror
	changes       routines.Signal
	contact       contact
	lineage       lineage
	rival         rival
	// pod is this member's, once it was read, and published is its last key. podFails is set if a renewal on it has failed.
	pod       atomic.Pointer[layout.Object]
	published atomic.Pointer[dcs.Write]
	podFails  atomic.Bool
	// leadersPod is the last pod that was seen to have the member key of the lock's lease.
	leadersPod atomic.Pointer[layout.Object]
	// turn is held during a swap, and swapped has the result of the last one. latency is how long the last list took.
	turn    chan struct{}
	swapped atomic.Pointer[layout.List]
	latency atomic.Int64

	life       context.Context
	end        context.CancelFunc
	background sync.Once
	group      routines.Group
}

var _ dcs.Store = (*Store)(nil)

// Open reads the credentials. The API server may be down at this time.
func Open(c Config) (*Store, error) {
	c = c.withDefaults()
	if c.Scope == "" {
		return nil, fmt.Errorf("open Kubernetes: %w: no scope", dcs.ErrBroken)
	}
	var search *namespaceSearch
	c.Namespace, search = c.chooseNamespace()
	login := apiLogin{Service: c.Service, AccountDir: c.AccountDir, CACert: c.CACert, Kubeconfig: c.Kubeconfig, Context: c.Context}
	client, err := newAPIClient(login, c.Namespace, c.RetriableCodes)
	if err != nil {
		return nil, fmt.Errorf("log in to Kubernetes: %w: %w", dcs.ErrBroken, err)
	}
	if search != nil {
		client.Search(*search)
	}
	return newStore(c, client, mono.Now), nil
}

func newStore(c Config, server server, now func() events.Instant) *Store {
	s := &Store{cfg: c, cluster: layout.Cluster{Scope: c.Scope, Endpoints: c.UseEndpoints}, server: server, now: now}
	s.objects = &mirror{of: selection{Resource: s.cluster.Resource(), Labels: c.Labels}, changes: &s.changes}
	s.pods = &mirror{of: selection{Resource: "pods", Labels: c.Labels}, changes: &s.changes}
	s.turn = make(chan struct{}, 1)
	s.life, s.end = context.WithCancel(context.Background())
	return s
}

// Close implements dcs.Store.
func (s *Store) Close() error {
	s.end()
	s.group.Close()
	s.group.Wait()
	s.server.Close()
	return nil
}

// start begins to watch and to do chores. A command that only reads or commits needs neither.
func (s *Store) start() {
	s.background.Do(func() {
		s.group.Start(func() { s.follow(s.objects) })
		s.group.Start(func() { s.follow(s.pods) })
		s.group.Start(s.doChores)
		if s.cfg.Pod != "" {
			s.group.Start(s.dropSilentMembers)
		}
		if s.cfg.Bypass && s.cfg.Service != "" {
			s.group.Start(s.bypass)
		}
	})
}

// within returns a context that also ends when the store is closed.
func (s *Store) within(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.life, cancel)
	if s.life.Err() != nil {
		cancel()
	}
	return ctx, func() { stop(); cancel() }
}

// list reads a mirror's objects linearizably: all of them, or the one with this name.
func (s *Store) list(ctx context.Context, m *mirror, name string) (layout.List, error) {
	of, sent := m.of, s.now()
	of.Name = name
	list, err := s.server.List(ctx, of)
	if !errors.Is(err, context.Canceled) && s.contact.note(sent, s.now(), err == nil) {
		s.changes.Raise()
	}
	if err == nil {
		s.latency.Store(int64(s.now().Sub(sent)))
	}
	if err == nil && name == "" {
		m.load(list, sent)
	}
	for _, o := range list.Items {
		m.expect(o.Version, s.requests(2))
	}
	return list, err
}

// read returns the current state: of all four objects if whole is set, and else of the leader object.
func (s *Store) read(ctx context.Context, whole bool) (*layout.State, error) {
	name, floor := s.cluster.Name(layout.Leader), s.lineage.newest()
	if whole {
		name = ""
	}
	list, err := s.list(ctx, s.objects, name)
	if err != nil {
		return nil, err
	}
	return s.decode(list, whole, floor)
}

func (s *Store) decode(list layout.List, whole bool, floor events.Revision) (*layout.State, error) {
	state, err := s.cluster.Read(list, whole)
	if err != nil {
		return nil, err
	}
	return state, s.lineage.check(state, floor)
}

// write swaps or creates one of the four objects.
func (s *Store) write(ctx context.Context, p layout.Patch) (layout.Object, error) {
	for name, value := range s.cfg.Labels {
		p.Labels[name] = &value
	}
	if p.UID == "" {
		maps.Copy(p.Annotations, s.protection(layout.Object{}))
	}
	o, err := s.server.Write(ctx, s.cluster.Resource(), p)
	if p.UID == "" && errors.Is(err, errConflict) {
		if err := s.adopt(ctx, p); err != nil {
			return o, err
		}
	}
	return o, err
}

// adopt labels an object that could not be created because it exists, such as the Endpoints of a manifest. It refuses one
// that members with other labels use, because the two groups would not see each other.
func (s *Store) adopt(ctx context.Context, p layout.Patch) error {
	list, err := s.server.List(ctx, selection{Resource: s.cluster.Resource(), Name: p.Name})
	o, exists := list.Items[p.Name]
	switch {
	case err != nil || !exists || !p.Labels.Changes(o.Labels):
		return err
	case o.InUse():
		return fmt.Errorf("create %s %s: %w: it is in use, and lacks the labels %s; compare kubernetes.labels and scope_label with it",
			s.cluster.Resource(), p.Name, dcs.ErrBroken, s.objects.of.Selector())
	}
	_, err = s.server.Write(ctx, s.cluster.Resource(), layout.Patch{Name: o.Name, UID: o.UID, Version: o.Version, Labels: p.Labels})
	return harmless(err)
}

// harmless gives the class ErrUnavailable to an unknown outcome of a write that is not the caller's own.
func harmless(err error) error {
	if errors.Is(err, dcs.ErrUnknown) {
		return fmt.Errorf("%w: %v", dcs.ErrUnavailable, err)
	}
	return err
}

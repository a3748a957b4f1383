package mem

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strconv"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// Cluster is the store's content, shared by its clients. It is safe for concurrent use.
type Cluster struct {
	now func() events.Instant

	// mu guards all below. Each call first expires the leases that are due.
	mu       sync.Mutex
	revision events.Revision
	keys     map[string]dcs.KV
	leases   map[events.LeaseID]lease
	granted  int
	overtime func(ttl time.Duration) time.Duration
	faults   []*Fault
	late     []func()
	cut      map[string]bool
	// changed is closed and replaced whenever a watcher may have news.
	changed chan struct{}
}

type lease struct {
	ttl      time.Duration
	deadline events.Instant
}

// New returns an empty cluster that reads the time from now.
func New(now func() events.Instant) *Cluster {
	return &Cluster{
		now:      now,
		keys:     map[string]dcs.KV{},
		leases:   map[events.LeaseID]lease{},
		cut:      map[string]bool{},
		overtime: func(time.Duration) time.Duration { return 0 },
		changed:  make(chan struct{}),
	}
}

// Lateness is how late a real store's leases may end: TTLs times their ttl, plus up to More. A test in dcstest compares
// these figures with recordings.
type Lateness struct {
	TTLs int
	More time.Duration
}

// These are the delays that were measured for etcd and Consul.
var (
	EtcdLateness   = Lateness{More: 600 * time.Millisecond}
	ConsulLateness = Lateness{TTLs: 1, More: 100 * time.Millisecond}
)

// EndLate lets leases that are granted or renewed from now on end late, each by what draw chooses
// between two bounds. Without it they end on time.
func (c *Cluster) EndLate(by Lateness, draw func(least, most time.Duration) time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.overtime = func(ttl time.Duration) time.Duration {
		least := time.Duration(by.TTLs) * ttl
		return draw(least, least+by.More)
	}
}

// Expire ends the leases that are due, and reports whether there were any. Every client call does that too. Tests that
// advance a clock by hand call Expire so that watchers are notified without a client call.
func (c *Cluster) Expire() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.expireLocked()
}

// NextDeadline is when the next lease ends; ok is false when there is none.
func (c *Cluster) NextDeadline() (at events.Instant, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.leases {
		if !ok || l.deadline < at {
			at, ok = l.deadline, true
		}
	}
	return at, ok
}

// Run ends leases on time until ctx ends, for a cluster whose clock is real.
func (c *Cluster) Run(ctx context.Context) error {
	for {
		c.mu.Lock()
		changed := c.changed
		c.mu.Unlock()
		wait := time.Hour
		if at, ok := c.NextDeadline(); ok {
			wait = max(0, at.Sub(c.now()))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-time.After(wait):
			c.Expire()
		}
	}
}

func (c *Cluster) expireLocked() bool {
	now, some := c.now(), false
	ended := map[events.LeaseID]bool{}
	for id, l := range c.leases {
		if l.deadline <= now {
			ended[id], some = true, true
		}
	}
	c.endLocked(ended)
	return some
}

func (c *Cluster) endLocked(ids map[events.LeaseID]bool) {
	gone := false
	for id := range ids {
		delete(c.leases, id)
	}
	for key, kv := range c.keys {
		if kv.Lease != "" && ids[kv.Lease] {
			delete(c.keys, key)
			gone = true
		}
	}
	if gone {
		c.revision++
		c.notifyLocked()
	}
}

// Forget loses all keys and leases, as a store whose disk was lost and that was re-created.
func (c *Cluster) Forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.keys)
	clear(c.leases)
	c.revision++
	c.notifyLocked()
}

// Backup is a copy of a cluster's content, its leases with their whole time to live.
type Backup struct {
	revision events.Revision
	keys     map[string]dcs.KV
	leases   map[events.LeaseID]lease
}

// Backup copies the content.
func (c *Cluster) Backup() Backup {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Backup{c.revision, maps.Clone(c.keys), maps.Clone(c.leases)}
}

// Restore replaces the content with a backup, as operators do after a disaster. Revisions go backwards, and the leases
// that existed then start again with their full ttl.
func (c *Cluster) Restore(b Backup) { c.RestoreAt(b, 0) }

// RestoreAt is Restore with at least that revision, as Consul and etcd's --bump-revision do it. The keys keep their
// versions.
func (c *Cluster) RestoreAt(b Backup, revision events.Revision) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.revision, c.keys, c.leases = max(b.revision, revision), maps.Clone(b.keys), maps.Clone(b.leases)
	for id, l := range c.leases {
		l.deadline = c.now().Add(l.ttl + c.overtime(l.ttl))
		c.leases[id] = l
	}
	c.notifyLocked()
}

func (c *Cluster) notifyLocked() {
	close(c.changed)
	c.changed = make(chan struct{})
}

// Revision returns the revision of the latest change. A client that has seen it need not read again.
func (c *Cluster) Revision() events.Revision {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.revision
}

func (c *Cluster) viewLocked() dcs.View {
	v := dcs.View{Revision: c.revision, At: c.now(), KVs: slices.Collect(maps.Values(c.keys))}
	sort.Slice(v.KVs, func(i, j int) bool { return v.KVs[i].Key < v.KVs[j].Key })
	return v
}

func (c *Cluster) commitLocked(t dcs.Txn) (events.Revision, error) {
	for _, g := range t.Guards {
		kv, found := c.keys[g.Key]
		if !g.Holds(kv, found) {
			return 0, fmt.Errorf("commit: %w: the guard on %s failed", dcs.ErrRefused, g.Key)
		}
	}
	for _, w := range t.Writes {
		if _, alive := c.leases[w.Lease]; !w.Delete && w.Lease != "" && !alive {
			return 0, fmt.Errorf("commit: %w: lease %s is gone", dcs.ErrRefused, w.Lease)
		}
	}
	c.revision++
	for _, w := range t.Writes {
		if w.Delete {
			delete(c.keys, w.Key)
			continue
		}
		kv := dcs.KV{
			Key: w.Key, Value: append([]byte(nil), w.Value...), Lease: w.Lease, Created: c.revision, Version: c.revision,
		}
		if old, ok := c.keys[w.Key]; ok {
			kv.Created = old.Created
		}
		c.keys[w.Key] = kv
	}
	c.notifyLocked()
	return c.revision, nil
}

func (c *Cluster) grantLocked(id events.LeaseID, ttl time.Duration) (dcs.Lease, error) {
	if ttl <= 0 {
		return dcs.Lease{}, fmt.Errorf("grant: %w: ttl %v", dcs.ErrBroken, ttl)
	}
	if id == "" {
		c.granted++
		id = events.LeaseID("lease-" + strconv.Itoa(c.granted))
	}
	if _, exists := c.leases[id]; exists {
		return dcs.Lease{}, fmt.Errorf("grant: %w: lease %s exists", dcs.ErrRefused, id)
	}
	c.leases[id] = lease{ttl: ttl, deadline: c.now().Add(ttl + c.overtime(ttl))}
	c.notifyLocked() // Run must see the new deadline
	return dcs.Lease{ID: id, TTL: ttl}, nil
}

func (c *Cluster) renewLocked(id events.LeaseID) (dcs.Lease, error) {
	l, ok := c.leases[id]
	if !ok {
		return dcs.Lease{}, fmt.Errorf("renew: %w: lease %s is gone", dcs.ErrRefused, id)
	}
	l.deadline = c.now().Add(l.ttl + c.overtime(l.ttl))
	c.leases[id] = l
	out := dcs.Lease{ID: id, TTL: l.ttl}
	for key, kv := range c.keys {
		if kv.Lease == id {
			out.Keys = append(out.Keys, key)
		}
	}
	sort.Strings(out.Keys)
	return out, nil
}

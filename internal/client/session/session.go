package session

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
)

// ViewTimeout bounds one read or write of the store.
const ViewTimeout = 5 * time.Second

// Session is an App with an open cluster.
type Session struct {
	*App
	Config   *config.Config
	Name     string // of the cluster
	Store    dcs.Store
	Legacy   bool // use the output format of Patroni 3.0.4
	NoFollow bool // stay in this store even after a DCS migration
}

// Open loads the configuration and connects to the store of the named cluster; the
// scope's when the name is empty. The caller closes the session.
func (a *App) Open(ctx context.Context, cluster string) (*Session, error) {
	c, err := a.Load()
	if err != nil {
		return nil, err
	}
	cluster = cmp.Or(cluster, c.Scope)
	if own := c.CitusGroup(); a.Target.OwnGroup && a.Target.Group == "" && own != "" && a.Target.Group.Set(own) != nil {
		return nil, Fail("citus.group of %s is not a group's number: %s", c.Source, Printable(own))
	}
	at, err := a.StoreAddress(c, a.Target.Group.below(cluster))
	if err != nil {
		return nil, err
	}
	store, err := at.Open(ctx, a.Env.Open)
	if err != nil {
		return nil, err
	}
	return &Session{App: a, Config: c, Name: cluster, Store: store, Legacy: config.OldWords(c.Regent.Compat)}, nil
}

// With opens a session for the time of some work.
func (a *App) With(ctx context.Context, cluster string, work func(*Session) error) error {
	s, err := a.Open(ctx, cluster)
	if err != nil {
		return err
	}
	defer s.Close()
	return work(s)
}

// OpenConfig connects to the store that a configuration names.
func (a *App) OpenConfig(ctx context.Context, c *config.Config, cluster string) (dcs.Store, error) {
	at, err := a.AddressIn(c, cluster)
	if err != nil {
		return nil, err
	}
	return at.Open(ctx, a.Env.Open)
}

func (s *Session) Close() {
	if err := s.Store.Close(); err != nil {
		s.Env.Log.Warn("the store's connection did not close", "err", err)
	}
}

// storeTimeout is ViewTimeout, but longer on Kubernetes, where a read is two requests and a write up to eight.
func (s *Session) storeTimeout() time.Duration {
	if s.Config != nil && s.Config.Store == "kubernetes" {
		return 4 * ViewTimeout
	}
	return ViewTimeout
}

// View reads the cluster as it is now.
func (s *Session) View(ctx context.Context) (Cluster, error) { return s.view(ctx, dcs.Linearizable) }

func (s *Session) view(ctx context.Context, how dcs.Consistency) (Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, s.storeTimeout())
	defer cancel()
	v, err := s.Store.View(ctx, how)
	if err != nil {
		return Cluster{}, fmt.Errorf("read cluster %s: %w", s.Name, err)
	}
	if err := s.found(v); err != nil {
		return Cluster{}, err
	}
	c := ReadCluster(s.Name, v)
	if c.Move.Is(events.MoveTarget) && !s.NoFollow && !s.Follow(ctx, &c) {
		return Cluster{}, Fail("Cluster %s has been moved to another store, %s: give the file of a member that works there, or its address by -d",
			s.Name, c.Move.To)
	}
	return c, nil
}

// Commit writes to the store, within storeTimeout.
func (s *Session) Commit(ctx context.Context, t dcs.Txn) error {
	ctx, cancel := context.WithTimeout(ctx, s.storeTimeout())
	defer cancel()
	_, err := s.Store.Commit(ctx, t)
	return err
}

// WriteConfig replaces the dynamic configuration, unless somebody has changed it since c was read.
func (s *Session) WriteConfig(ctx context.Context, c Cluster, raw []byte) error {
	err := s.Commit(ctx, dcs.Txn{
		Guards: []dcs.Guard{dcs.Unchanged(dcs.KeyConfig, c.Config.Stored())},
		Writes: []dcs.Write{dcs.Put(dcs.KeyConfig, raw)},
	})
	switch {
	case errors.Is(err, dcs.ErrRefused):
		return Fail("Config modification aborted due to concurrent changes")
	case errors.Is(err, dcs.ErrUnknown):
		return Fail("It isn't known whether the change reached the store (%v). Look at it with show-config before you try again", err)
	case errors.Is(err, dcs.ErrBroken):
		return Fail("The store refuses the configuration of %d bytes, and nothing was changed: %v", len(raw), err)
	case err != nil:
		return Fail("Could not write the configuration to the store: %v", err)
	}
	return nil
}

// copyAfter is how long Look waits for a current view before it also asks for one node's copy.
const copyAfter = 300 * time.Millisecond

// Look reads the cluster for display only. If the store has lost its quorum, it returns a stale view with a warning.
func (s *Session) Look(ctx context.Context) (Cluster, error) {
	return s.LookWith(ctx, func(Cluster) {})
}

// LookWith is Look for a caller that may not wait for its end. early gets the stale view as soon as there is one, from
// another goroutine.
func (s *Session) LookWith(ctx context.Context, early func(Cluster)) (Cluster, error) {
	var stale *Cluster
	var copying sync.WaitGroup
	defer copying.Wait()
	reading, stop := context.WithTimeout(ctx, copyAfter+s.storeTimeout())
	waiting, hurry := context.WithCancel(reading)
	defer func() { stop(); hurry() }()
	store := s.Store // View may follow a migration
	copying.Go(func() {
		_ = routines.Wait(waiting, copyAfter)
		if reading.Err() != nil {
			return
		}
		if v, err := store.View(reading, dcs.Local); err == nil {
			stale = new(ReadCluster(s.Name, v))
			early(*stale)
		}
	})
	c, err := s.View(ctx)
	if errors.Is(err, dcs.ErrBroken) && s.Config != nil && s.Config.Store == "consul" {
		return s.view(ctx, dcs.Local) // the token may be read-only, and a linearizable view includes a write
	}
	if err == nil || ctx.Err() != nil || !errors.Is(err, dcs.ErrUnavailable) {
		return c, err
	}
	hurry()
	copying.Wait()
	if stale == nil {
		return Cluster{}, err
	}
	age := "of unknown age"
	if stale.Stored.Age >= 0 {
		age = stale.Stored.Age.Round(100*time.Millisecond).String() + " old"
	}
	s.Env.Log.Warn("The store has no quorum. What follows is one node's copy, " + age)
	return *stale, nil
}

// Follow switches to the store that the cluster has migrated to, if the file says how to reach it.
func (s *Session) Follow(ctx context.Context, c *Cluster) bool {
	to, ok := s.Config.Target()
	if !ok || stores.Describe(to) != c.Move.To {
		return false
	}
	store, err := s.OpenConfig(ctx, to, s.Name)
	if err != nil {
		s.Env.Log.Warn("the store that the cluster was moved to can't be reached", "err", err)
		return false
	}
	read, cancel := context.WithTimeout(ctx, ViewTimeout)
	defer cancel()
	v, err := store.View(read, dcs.Linearizable)
	if err != nil {
		s.Env.Log.Warn("the store that the cluster was moved to can't be read", "err", err)
		_ = store.Close() // it was only read
		return false
	}
	s.Close()
	s.Store, *c = store, ReadCluster(s.Name, v)
	return true
}

// DrawHex returns the given number of random bytes in hexadecimal.
func DrawHex(bytes int) string {
	b := make([]byte, bytes)
	_, _ = rand.Read(b) // it never fails
	return hex.EncodeToString(b)
}

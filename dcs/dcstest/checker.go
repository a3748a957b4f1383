package dcstest

import (
	"context"
	"errors"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// checker forwards calls to a store, and fails the test on any result that the contract forbids: an error with no class
// or two, a return after the deadline, a linearizable view of unknown age, or a lease with the wrong id or no TTL.
type checker struct {
	store   dcs.Store
	t       T
	overrun time.Duration
}

var _ dcs.Store = checker{}

// begin returns a function that checks how the call that begins now ends. Lateness counts from when this process
// noticed the deadline, because a frozen host delays both alike.
func (j checker) begin(ctx context.Context) (end func(op string, err error)) {
	over := make(chan time.Time, 1)
	stop := context.AfterFunc(ctx, func() { over <- time.Now() })
	return func(op string, err error) {
		j.t.Helper()
		returned := time.Now()
		if !stop() && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			if late := returned.Sub(<-over); late > j.overrun {
				j.t.Errorf("%s returned %v after its deadline: %v", op, late, err)
			}
		}
		j.class(op, err)
	}
}

// class checks that an error has exactly one class.
func (j checker) class(op string, err error) {
	j.t.Helper()
	if err == nil {
		return
	}
	classes := 0
	for _, class := range []error{dcs.ErrRefused, dcs.ErrUnavailable, dcs.ErrUnknown, dcs.ErrBroken} {
		if errors.Is(err, class) {
			classes++
		}
	}
	if classes != 1 {
		j.t.Errorf("%s: an error of %d classes: %v", op, classes, err)
	}
}

func (j checker) View(ctx context.Context, c dcs.Consistency) (dcs.View, error) {
	j.t.Helper()
	end := j.begin(ctx)
	v, err := j.store.View(ctx, c)
	end("view", err)
	if err == nil && c == dcs.Linearizable && v.Age < 0 {
		j.t.Errorf("a linearizable view doesn't know its age")
	}
	return v, err
}

func (j checker) Watch(ctx context.Context) (<-chan dcs.View, error) {
	j.t.Helper()
	end := j.begin(ctx)
	w, err := j.store.Watch(ctx)
	end("watch", err)
	return w, err
}

func (j checker) Commit(ctx context.Context, t dcs.Txn) (events.Revision, error) {
	j.t.Helper()
	end := j.begin(ctx)
	rev, err := j.store.Commit(ctx, t)
	end("commit", err)
	if err == nil && rev <= 0 {
		j.t.Errorf("a commit at revision %d", rev)
	}
	return rev, err
}

func (j checker) Grant(ctx context.Context, id events.LeaseID, ttl time.Duration) (dcs.Lease, error) {
	j.t.Helper()
	end := j.begin(ctx)
	l, err := j.store.Grant(ctx, id, ttl)
	end("grant", err)
	if err == nil && (l.ID == "" || l.TTL <= 0) {
		j.t.Errorf("granted %+v", l)
	}
	return l, err
}

func (j checker) Renew(ctx context.Context, id events.LeaseID) (dcs.Lease, error) {
	j.t.Helper()
	end := j.begin(ctx)
	l, err := j.store.Renew(ctx, id)
	end("renew", err)
	if err == nil && (l.ID != id || l.TTL <= 0) {
		j.t.Errorf("renewing %s granted %+v", id, l)
	}
	return l, err
}

func (j checker) Revoke(ctx context.Context, id events.LeaseID) error {
	j.t.Helper()
	end := j.begin(ctx)
	err := j.store.Revoke(ctx, id)
	end("revoke", err)
	return err
}

func (j checker) Close() error { return j.store.Close() }

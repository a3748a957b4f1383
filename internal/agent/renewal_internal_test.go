package agent

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
)

// delayedStore answers each renewal with err, after the next of its delays.
type delayedStore struct {
	dcs.Store
	delays chan time.Duration
	err    error
}

func (s delayedStore) Renew(ctx context.Context, id events.LeaseID) (dcs.Lease, error) {
	if !routines.Pause(ctx, <-s.delays*time.Second) {
		return dcs.Lease{}, dcs.ErrUnknown
	}
	return dcs.Lease{ID: id}, s.err
}

func TestARenewalMayTakeAsLongAsTheLease(t *testing.T) {
	const never = 1000
	for name, c := range map[string]struct {
		last, first, second time.Duration // how many seconds the calls take
		err                 error
		want                string
	}{
		"a quick store":     {0, 1, never, nil, "1s LeaseRenewed from 0s"},
		"a closed port":     {0, 0, never, dcs.ErrUnavailable, "0s RenewalFailed down"},
		"a dead connection": {0, never, 0, nil, "2s LeaseRenewed from 2s"},
		"a dead store":      {0, never, never, nil, "4s RenewalFailed down"},
		"it becomes slow":   {0, 25, 25, nil, "4s RenewalFailed down 27s LeaseRenewed from 2s"},
		"it stays slow":     {10, 10, never, nil, "4s RenewalFailed 10s LeaseRenewed from 0s"},
		"a slow refusal":    {10, 10, never, dcs.ErrRefused, "4s RenewalFailed 10s LeaseLost"},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, store := time.Now(), delayedStore{delays: make(chan time.Duration, 2), err: c.err}
			store.delays <- c.first
			store.delays <- c.second
			health := &storeHealth{mail: newMailbox(), log: slog.New(slog.DiscardHandler), took: c.last * time.Second}
			var told []string
			r := renewer{store: store, health: health, now: func() events.Instant { return events.Instant(time.Since(began)) }}
			r.tell = func(ev events.Event) {
				told = append(told, time.Since(began).String(), string(ev.Kind()))
				if renewed, is := ev.(events.LeaseRenewed); is {
					told = append(told, fmt.Sprint("from ", time.Duration(renewed.SentAt)))
				}
				if health.down {
					told = append(told, "down")
				}
			}
			r.renew(t.Context(), events.ActionID{}, fsm.RenewLease{Lease: "a", Timeout: 4 * time.Second}, func(f func()) { f() })
			if got := strings.Join(told, " "); got != c.want {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		})
	}
}

package agent

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
)

func TestASlowPrePromoteGetsLongerAfterAFailedPromotion(t *testing.T) {
	for _, tc := range []struct {
		failures    int
		start, want time.Duration
	}{{0, time.Hour, time.Minute}, {1, time.Hour, time.Hour}, {1, 0, time.Minute}} {
		s := fsm.State{Unfit: fsm.Unfit{Count: tc.failures}, Settings: events.Settings{TTL: time.Minute, PrimaryStartTimeout: tc.start}}
		if got := prePromoteTimeout(&s); got != tc.want {
			t.Errorf("%+v: got %s", tc, got)
		}
	}
}

// askedKeeper reports a running server, and notes whether it was asked to make that writable.
type askedKeeper struct {
	pgmgr.Postmaster
	asked bool
}

func (*askedKeeper) Status(context.Context) (keeper.Status, error) {
	return keeper.Status{Alive: true, PID: 1}, nil
}

func (k *askedKeeper) Extend(context.Context, keeper.Grant) error {
	k.asked = true
	return keeper.ErrRefused
}

// No server listens on the socket here, so synchronous_standby_names can't be set.
func TestAPromotionWithoutItsSyncNames(t *testing.T) {
	for name, c := range map[string]struct {
		act              fsm.Promote
		goesOn, obstacle bool
	}{
		"the sync key names no standby": {fsm.Promote{Sync: &events.SyncNames{}}, true, false},
		"strict mode":                   {fsm.Promote{Sync: &events.SyncNames{Hold: true}}, false, false},
		"the sync key names a standby":  {fsm.Promote{Sync: &events.SyncNames{Names: []events.NodeName{"b"}}, Verify: true}, false, true},
	} {
		dir, k, log := t.TempDir(), &askedKeeper{}, slog.New(slog.DiscardHandler)
		pg, err := pgmgr.New(pgmgr.Config{
			Name: "a", BinDir: dir, DataDir: dir + "/data", RunDir: dir + "/run", Port: 1, UseUnixSocket: true,
			Parameters: map[string]string{"unix_socket_directories": dir},
			Superuser:  pgmgr.Credentials{Username: "postgres"}, Replication: pgmgr.Credentials{Username: "replicator"},
		}, k, log)
		if err != nil {
			t.Fatal(err)
		}
		a := &Agent{opt: Options{Postgres: pg}, log: log}
		a.published.Store(&fsm.State{})
		c.act.Fence.Deadline = mono.Now().Add(time.Hour)
		var r events.Result
		err = a.promote(t.Context(), c.act, &r)
		if err == nil || k.asked != c.goesOn || r.Obstacle != c.obstacle || c.obstacle && !errors.Is(err, pgmgr.ErrRefused) {
			t.Errorf("%s: the keeper was asked: %t, obstacle: %t: %v", name, k.asked, r.Obstacle, err)
		}
	}
}

package sensors

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/pgmgr"
)

// troubled is a server whose probes end as a test says.
type troubled struct {
	volume pgmgr.Volume
	login  func(context.Context) pgmgr.Admission
}

func (p troubled) Volumes() []pgmgr.Volume { return []pgmgr.Volume{p.volume} }

func (p troubled) ProbeSession(ctx context.Context) pgmgr.Admission {
	if p.login == nil {
		return pgmgr.Admission{}
	}
	return p.login(ctx)
}

func TestOnlyWhatStandsStillIsAStall(t *testing.T) {
	var count atomic.Int64
	growing := func() string { return fmt.Sprint(count.Add(1)) }
	fixed := func(text string) func() string { return func() string { return text } }
	answers := func(a pgmgr.Admission) func(context.Context) pgmgr.Admission {
		return func(context.Context) pgmgr.Admission { return a }
	}
	hangs := func(ctx context.Context) pgmgr.Admission {
		<-ctx.Done()
		return pgmgr.Admission{Fault: "a login gets no answer"}
	}
	slowLogin := func(context.Context) pgmgr.Admission { time.Sleep(15 * time.Second); return pgmgr.Admission{} }
	for name, tc := range map[string]struct {
		probeTakes time.Duration
		completed  func() string
		holdsWAL   bool
		walGrows   bool
		login      func(context.Context) pgmgr.Admission
		starting   bool
		orphaned   bool
		off        bool
		want       events.StallCause
	}{
		"all is well":                             {completed: fixed("7")},
		"a volume hangs":                          {probeTakes: time.Hour, completed: fixed("7"), want: events.StallVolume},
		"a slow volume completes other writes":    {probeTakes: time.Hour, completed: growing},
		"each probe is slow, and ends":            {probeTakes: 20 * time.Second, completed: fixed("")},
		"no counter, and the WAL on it grows":     {probeTakes: time.Hour, completed: fixed(""), holdsWAL: true, walGrows: true},
		"no counter, and the WAL on it stands":    {probeTakes: time.Hour, completed: fixed(""), holdsWAL: true, want: events.StallVolume},
		"no counter, and the WAL grows elsewhere": {probeTakes: time.Hour, completed: fixed(""), walGrows: true, want: events.StallVolume},
		"the probes are off":                      {probeTakes: time.Hour, completed: fixed("7"), off: true},
		"the postmaster cannot fork":              {login: answers(pgmgr.Admission{Fault: "could not fork"}), want: events.StallSessions},
		"it cannot fork, and its sessions commit": {login: answers(pgmgr.Admission{Fault: "could not fork", Writing: true})},
		"a lock holds up the agent's logins": {login: func(ctx context.Context) pgmgr.Admission {
			slowLogin(ctx)
			return pgmgr.Admission{Blocked: "a lock on pg_class"}
		}},
		"logins hang":                {login: hangs, want: events.StallSessions},
		"logins are slow":            {login: slowLogin},
		"max_connections is used up": {login: answers(pgmgr.Admission{Full: true})},
		"a smart shutdown waits for its sessions": {login: answers(pgmgr.Admission{Fault: "shutting down", Closed: true}),
			want: events.StallSessions},
		"a start has primary_start_timeout for it": {login: answers(pgmgr.Admission{Fault: "starting up", Closed: true}), starting: true},
		"a backend outlives its postmaster":        {orphaned: true, want: events.StallSessions},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				w := &probes{
					pg: troubled{pgmgr.Volume{Dir: "/data", HoldsWAL: tc.holdsWAL}, tc.login}, observe: func() {},
					probe:     func(pgmgr.Volume) error { time.Sleep(tc.probeTakes); return nil },
					completed: func(pgmgr.Volume) string { return tc.completed() },
				}
				defer func() { cancel(); time.Sleep(2 * time.Hour) }() // until the last probe is over
				s := &fsm.State{Settings: events.Settings{StallTimeout: 25 * time.Second}}
				s.Postgres.State = events.PostgresState{Running: true, Ready: !tc.starting, PID: 1}
				if tc.orphaned {
					s.Postgres.State = events.PostgresState{Running: true}
				}
				if tc.off {
					s.Settings.StallTimeout = 0
				}
				var failed events.StallCause
				began := time.Now()
				for failed == "" && time.Since(began) < 5*time.Minute {
					time.Sleep(25 * time.Second / ticksToFail)
					synctest.Wait()
					if tc.walGrows {
						s.Postgres.State.Position++
					}
					w.tick(ctx, s)
					if w.stall().Failed {
						failed = w.stall().Cause
					}
				}
				if took := time.Since(began); failed != tc.want || failed != "" && (took < 25*time.Second || took > 30*time.Second) {
					t.Errorf("%q after %s, want %q after 25 to 30 s", failed, took, tc.want)
				}
			})
		})
	}
}

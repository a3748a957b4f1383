package agent

import (
	"cmp"
	"context"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/sandbox/fakepg"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A successor is checked against the end of the WAL (S15, S27), so each server that may have been a primary must report it.
func TestWhatAStopReports(t *testing.T) {
	const crashed = pgdata.StateInProduction
	id := events.ActionID{Seq: 9}
	primary := fsm.Postgres{State: events.PostgresState{Ready: true}}
	standby := fsm.Postgres{State: events.PostgresState{Ready: true, InRecovery: true, Data: events.DataDir{Standby: true}}}
	promoted, starting := standby, fsm.Postgres{State: events.PostgresState{Data: events.DataDir{Standby: true}}}
	promoted.Promoted, starting.Promoted = true, true
	fast, planned, immediate := fsm.Stop{Mode: "fast"}, fsm.Stop{Mode: "fast", Checkpoint: true}, fsm.Stop{Mode: "immediate", Checkpoint: true}
	type result struct {
		// end is that of the outcome. early is set if it was reported before, and script if before_stop has run.
		end                   events.LSN
		early, script, failed bool
	}
	for name, c := range map[string]struct {
		known fsm.Postgres
		act   fsm.Stop
		state string
		want  result
	}{
		"a primary":                         {primary, fast, "", result{end: walEnd, early: true}},
		"as planned":                        {primary, planned, "", result{end: walEnd, early: true, script: true}},
		"one that only archives":            {fsm.Postgres{Lingers: 1}, fast, "", result{end: walEnd, early: true}},
		"one that doesn't answer":           {fsm.Postgres{}, fast, "", result{end: walEnd}},
		"one that had to be killed":         {primary, fast, crashed, result{end: walEnd}},
		"the same at the end of its pod":    {primary, fsm.Stop{Mode: "fast", Within: time.Hour}, crashed, result{end: checkpointAt}},
		"a standby that was being promoted": {promoted, fast, "", result{end: walEnd}},
		"and still is a standby":            {promoted, fast, pgdata.StateShutDownInRecovery, result{}},
		"a standby":                         {standby, fast, "", result{script: true}},
		"one at the end of its pod":         {standby, fsm.Stop{Mode: "fast", Within: time.Hour}, "", result{script: true}},
		"one that doesn't answer yet":       {starting, fast, "", result{}},
		"an immediate stop":                 {primary, immediate, "", result{}},
		"one during a promotion":            {promoted, immediate, "", result{}},
		"one without an answer":             {fsm.Postgres{}, immediate, "", result{}},
		"the keeper refuses":                {primary, fast, "", result{failed: true}},
		"pg_ctl has started the next":       {fsm.Postgres{Served: 5}, fsm.Stop{Mode: "immediate", Restart: true}, "", result{failed: true}},
		"which a demotion stops":            {fsm.Postgres{Served: 5}, immediate, "", result{}},
		"and so does a restart":             {fsm.Postgres{Served: 5}, fsm.Stop{Mode: "fast", Restart: true}, "", result{end: walEnd}},
	} {
		s := newStandIn(t, &fsm.State{Postgres: c.known}, fakepg.Server{}, pgdata.Control{State: cmp.Or(c.state, pgdata.StateShutDown)})
		replaced := c.want.failed && c.known.Served != 0
		if c.want.failed && !replaced {
			s.refusal = keeper.ErrRefused
		}
		var r events.Result
		err := s.stop(t.Context(), id, c.act, &r)
		early := slices.Contains(s.mail.waiting, events.Event(events.CleanShutdown{ID: id, End: walEnd, Checkpoint: checkpointAt}))
		got := result{r.EndLSN, early, s.has("ran"), err != nil}
		if got != c.want || r.CheckpointLSN != min(r.EndLSN, checkpointAt) || (s.stopped == "") != replaced {
			t.Errorf("%s: %+v, idle from %s, stopped: %q: %v", name, got, r.CheckpointLSN, s.stopped, err)
		}
	}
}

func TestAStopNeedsAllWALIfItsLastCommitIsUnknown(t *testing.T) {
	s := newStandIn(t, &fsm.State{}, fakepg.Server{}, pgdata.Control{State: pgdata.StateInProduction})
	const next = 2 * fakepg.SegmentSize // the records before don't lead there
	fakepg.Write(t, s.dir+"/data/pg_wal/000000010000000000000002", fakepg.Segment(1, next)+string(make([]byte, fakepg.BlockSize)))
	var r events.Result
	if err := s.stop(t.Context(), events.ActionID{}, fsm.Stop{Mode: "fast", Within: time.Hour}, &r); err != nil || r.EndLSN != next+160 {
		t.Errorf("the WAL ends at %s: %v", r.EndLSN, err)
	}
}

// Neither before_stop nor the fast shutdown ends by itself.
func TestAStopIsForcedOnlyAtTheEndOfItsGracePeriod(t *testing.T) {
	for _, c := range []struct {
		within, watched time.Duration
		want            keeper.StopMode
	}{{time.Millisecond, 20 * time.Second, keeper.StopImmediate}, {time.Hour, 1500 * time.Millisecond, keeper.StopFast}} {
		state := &fsm.State{}
		state.Postgres.State.InRecovery = c.within < time.Second
		s := newStandIn(t, state, fakepg.Server{}, pgdata.Control{State: pgdata.StateInProduction})
		fakepg.Write(t, s.dir+"/script", "#!/bin/sh\nexec sleep 600\n")
		s.stuck = true
		ctx, cancel := context.WithTimeout(t.Context(), c.watched)
		err := s.stop(ctx, events.ActionID{}, fsm.Stop{Mode: "fast", Within: c.within}, &events.Result{})
		cancel()
		if s.stopped != c.want {
			t.Errorf("within %s: the last mode is %q: %v", c.within, s.stopped, err)
		}
	}
}

func TestOnlyAPlannedStopIsPrepared(t *testing.T) {
	for planned, want := range map[bool]string{false: "", true: "begun awaited"} {
		s := newStandIn(t, &fsm.State{}, fakepg.Server{}, pgdata.Control{State: pgdata.StateShutDown})
		got := ""
		s.opt.Prepare = func(context.Context) func() {
			got = "begun"
			return func() {
				if s.stopped == "" {
					got += " awaited"
				}
			}
		}
		err := s.stop(t.Context(), events.ActionID{}, fsm.Stop{Mode: "fast", Checkpoint: planned}, &events.Result{})
		if err != nil || got != want {
			t.Errorf("planned: %t: %q before the stop: %v", planned, got, err)
		}
	}
}

package keeper_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// pause is the waiver of a pause that was read at a revision of /config.
func pause(config events.Revision) keeper.Waiver {
	return keeper.Waiver{Reason: keeper.WaivedPause, Config: config}
}

// resumed is a grant given when /config was at a revision without pause.
func resumed(rev, config events.Revision, d, budget time.Duration) keeper.Grant {
	g := grant(rev, d, budget)
	g.Config = config
	return g
}

// until waits for an instant.
func (w *world) until(at events.Instant) {
	w.t.Helper()
	w.eventually("the time comes", func() error {
		if now := mono.Now(); now < at {
			return fmt.Errorf("%s to go", at.Sub(now))
		}
		return nil
	})
}

func (w *world) status() keeper.Status {
	w.t.Helper()
	st, err := w.k.Status(w.ctx())
	if err != nil {
		w.t.Fatal(err)
	}
	return st
}

// A paused server outlives the old deadline (S11). A renewal that was in flight does not arm it again, and a restarted
// agent learns why it is disarmed. After the resume a deadline applies again.
func TestPausedServerIsNotFenced(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := longGrant()
	w.start(&g)
	short := resumed(2, 6, 800*time.Millisecond, 200*time.Millisecond)
	if err := w.k.Extend(w.ctx(), short); err != nil {
		t.Fatal(err)
	}
	refused(t, w.k.Disarm(w.ctx(), pause(5)), "older")
	refused(t, w.k.Disarm(w.ctx(), keeper.Waiver{Config: 7}), "reason")
	if err := w.k.Disarm(w.ctx(), pause(7)); err != nil {
		t.Fatal(err)
	}
	for _, config := range []events.Revision{0, 6, 7} {
		refused(t, w.k.Extend(w.ctx(), resumed(3, config, 800*time.Millisecond, 200*time.Millisecond)), "disarmed (pause) at revision 7")
	}
	w.until(short.Deadline.Add(100 * time.Millisecond))
	w.session().must(`create table still_writable (i int)`)

	if err := w.k.Close(); err != nil {
		t.Fatal(err)
	}
	w.k = w.launch()
	if st := w.status(); st.Armed != nil || st.Waived == nil || *st.Waived != pause(7) {
		t.Errorf("a new agent is told %+v, want that it is disarmed for the pause at revision 7", st)
	}
	c := w.crowd()
	last := resumed(3, 8, 2*time.Second+calm, calm) // counted from here, after the load was started
	if err := w.k.Extend(w.ctx(), last); err != nil {
		t.Fatal(err)
	}
	if st := w.status(); st.Armed == nil || st.Waived != nil {
		t.Errorf("status %+v, want it armed", st)
	}
	w.during(last.Deadline)
	w.checkFenced(c, last.Deadline)
	if st := w.status(); st.Waived != nil {
		t.Errorf("status %+v: a waiver outlived its server", st)
	}
}

// Disarming a server that is down has no effect on the next server.
func TestDisarmingNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	if err := w.k.Disarm(w.ctx(), pause(7)); err != nil {
		t.Errorf("disarming a server that is down: %v", err)
	}
	_, err := w.k.Start(w.ctx(), w.startRequest(nil))
	refused(t, err, "standby.signal")
	g := longGrant()
	w.start(&g)
	if st := w.status(); st.Armed == nil || st.Waived != nil {
		t.Errorf("status %+v, want it armed", st)
	}
}

// With fencing off, the primary has no deadline and outlives its agent. When fencing is turned on again, it is armed at
// the same revision of /config, because the setting may be in a local file. From then on it is fenced.
func TestPrimaryWithFencingOff(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	off := keeper.Waiver{Reason: keeper.WaivedFencingOff, Config: 7}
	g := longGrant()
	w.start(&g)
	if err := w.k.Disarm(w.ctx(), off); err != nil {
		t.Fatal(err)
	}
	st := w.status()
	if st.Armed != nil || st.Waived == nil || *st.Waived != off {
		t.Errorf("status %+v, want that fencing is off", st)
	}
	w.session().must(`create table t (i int)`)
	if err := w.k.Close(); err != nil {
		t.Fatal(err)
	}
	w.session().must(`insert into t values (1)`)
	w.k = w.launch()
	if now := w.status(); now.PID != st.PID || now.Waived == nil || *now.Waived != off {
		t.Errorf("a new agent is told %+v, want server %d with fencing off", now, st.PID)
	}
	refused(t, w.k.Extend(w.ctx(), resumed(1, 6, time.Hour, time.Second)), "disarmed (fencing_off)")
	c := w.crowd()
	last := resumed(1, 7, time.Second+calm, calm)
	if err := w.k.Extend(w.ctx(), last); err != nil {
		t.Fatal(err)
	}
	down, _ := w.during(last.Deadline)
	w.checkFenced(c, last.Deadline)
	if !down.Exit.Fenced {
		t.Errorf("exit %+v, want it fenced", *down.Exit)
	}
}

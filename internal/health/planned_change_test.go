package health

import (
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

func stop(r *Report, phase fsm.Phase, p Planned) {
	r.Phase, r.Answers, r.Primary, r.Streaming, r.Planned = phase, false, false, false, p
}

func (w trio) switchingOver() {
	stop(w.a, fsm.Demoting, Planned{Switchover, "a", "b"})
	w.b.Streaming, w.c.Streaming, w.c.Trouble = false, false, trouble(NotStreaming, "", "Wait.")
}

func (w trio) promoting() {
	w.switchingOver()
	w.a.Phase, w.a.Leads, w.View.Leader.Name = fsm.Rejoining, false, "b"
	w.b.Phase, w.b.Leads, w.b.Planned = fsm.Promoting, true, Planned{HandedOver, "a", "b"}
}

func (w trio) promoted() {
	w.promoting()
	w.b.Phase, w.b.Primary, w.b.Needed, w.b.Rules.Synchronous = fsm.Leading, true, 1, true
}

var planned = []struct {
	name     string
	change   func(trio)
	severity Severity
	headline string
}{
	{"the primary stops", trio.switchingOver, Note, "A switchover from a to b is under way. Writes pause meanwhile."},
	{"the successor is promoted", trio.promoting, Note, "A switchover from a to b is under way. Writes pause meanwhile."},
	{"it waits for its standbys", trio.promoted, Note, "A switchover from a to b is under way. Writes pause meanwhile."},
	{"the former primary rejoins", func(w trio) { w.promoted(); w.b.Needed = 0 }, Note, "A switchover from a to b is under way."},
	{"it is over", func(w trio) { w.c.Planned = Planned{Switchover, "c", "a"} }, OK, "a is the primary, and all is well."},
	{"the primary restarts", func(w trio) { stop(w.a, fsm.Restarting, Planned{Kind: Restart, From: "a"}) }, Note,
		"A restart of a is under way. Writes pause meanwhile."},
	{"a standby restarts", func(w trio) { stop(w.b, fsm.Restarting, Planned{Kind: Restart, From: "b"}) }, Note,
		"A restart of b is under way."},
	{"the primary's agent has ended", func(w trio) { w.promoting(); lose(w.a) }, Warning, "A switchover from a to b is under way."},
	{"an older agent hands over", func(w trio) { w.promoting(); w.a.Planned = Planned{} }, Note, "A switchover from a to b is under way."},
	{"in maintenance mode", func(w trio) { w.switchingOver(); w.a.Rules.Paused = true }, Warning, "A switchover from a to b is under way."},
	{"a switchover back", func(w trio) {
		w.switchingOver()
		w.b.Planned, w.b.PlannedAge = Planned{Switchover, "b", "a"}, time.Second
	}, Note,
		"A switchover from a to b is under way."},

	{"it takes too long", func(w trio) { w.switchingOver(); w.a.Planned = Planned{} }, Critical, "Clients cannot write."},
	{"the successor has died", func(w trio) { w.switchingOver(); lose(w.b) }, Critical, "Clients cannot write."},
	{"the successor has crashed", func(w trio) { w.promoting(); stop(w.b, fsm.Reviving, Planned{}) }, Critical, "Clients cannot write."},
	{"the shutdown hangs", func(w trio) { w.switchingOver(); w.a.Trouble = trouble(PostgresStalled, "", "Look.") }, Critical,
		"Clients cannot write. PostgreSQL on a can't work."},
	{"a failed primary hands over", func(w trio) { w.promoting(); w.a.Planned, w.a.Remote = Planned{}, &Remote{} }, Critical,
		"Clients cannot write."},
	{"the synchronous standby dies after another's restart", func(w trio) {
		w.synchronous("b")
		lose(w.b)
		w.c.Planned = Planned{Kind: Restart, From: "c"}
	}, Critical, "b is down or cut off."},
	{"no standby may be synchronous", func(w trio) {
		w.synchronous()
		w.b.Key.Tags.NoSync, w.c.Key.Tags.NoSync, w.a.Planned = true, true, Planned{Kind: Restart, From: "a"}
	}, Critical, "Clients cannot write."},
	{"a standby is far behind", func(w trio) { w.c.Position, w.a.Planned = 1<<30, Planned{Kind: Restart, From: "a"} }, Warning,
		"a is the primary. c is behind."},
	{"no standby is left", func(w trio) { w.promoted(); lose(w.a); lose(w.c) }, Critical, "Clients cannot write. a and c are down"},
	{"the primary crashes while a standby restarts", func(w trio) {
		stop(w.a, fsm.Reviving, Planned{})
		stop(w.b, fsm.Restarting, Planned{Kind: Restart, From: "b"})
	}, Critical, "Clients cannot write."},
	{"another standby doesn't stream", func(w trio) {
		stop(w.b, fsm.Restarting, Planned{Kind: Restart, From: "b"})
		w.c.Streaming = false
	}, Warning, "a is the primary. c doesn't stream."},
}

func TestAPlannedChangeRaisesNoAlarmWhileItGoesWell(t *testing.T) {
	for _, tc := range planned {
		w := newTrio()
		tc.change(w)
		if a := Assess(*w.Cluster); a.Severity != tc.severity || !strings.HasPrefix(a.Headline, tc.headline) {
			t.Errorf("%s: %s, %s\n%s", tc.name, a.Severity, a.Headline, outline(a))
		}
	}
}

func TestAPlannedChangeIsRememberedForAWhile(t *testing.T) {
	var w PlannedWatch
	s := fsm.State{Self: "a", Phase: fsm.Demoting, Since: 1, Demote: fsm.DemoteWork{Planned: true, To: "b"}}
	w.Stepped(&s)
	s.Phase, s.Demote = fsm.Rejoining, fsm.DemoteWork{}
	w.Stepped(&s)
	after := func(d time.Duration) Planned {
		p, _ := w.Recent(s.Since.Add(d))
		return p
	}
	if after(plannedFor-1).To != "b" || after(plannedFor).Kind != "" {
		t.Errorf("%+v, and later %+v", after(plannedFor-1), after(plannedFor))
	}
	s.Phase, s.Now, s.Postgres.State.Streaming = fsm.Following, s.Since, true
	w.Stepped(&s)
	if after(time.Second).To != "b" || after(reconnectWithin).Kind != "" {
		t.Errorf("when it is over: %+v, and later %+v", after(time.Second), after(reconnectWithin))
	}
	s.Phase = fsm.Reviving
	w.Stepped(&s)
	if after(0).Kind != "" {
		t.Error("a crash counts as planned")
	}
}

func TestAServerThatTheAgentStopsDoesNotHang(t *testing.T) {
	for _, phase := range []fsm.Phase{fsm.Demoting, fsm.Restarting, fsm.Stopping, fsm.Starting, fsm.Rejoining, fsm.Reviving} {
		s := fsm.State{Phase: phase, Since: 1, Now: events.Instant(time.Second)}
		s.Postgres.State = events.PostgresState{Running: true, Hung: true, PID: 7}
		early := TroubleOf(&s)
		s.Now = s.Now.Add(moveWithin)
		if late := TroubleOf(&s); early.Code != "" || late.Code != PostgresStalled {
			t.Errorf("%s: %+v, and later %+v", phase, early, late)
		}
	}
}

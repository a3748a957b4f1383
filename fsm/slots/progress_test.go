package slots

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

func withConsumer(s *Situation) *Situation {
	s.Settings.LoopWait = 10 * time.Second
	s.Settings.Slots = []events.PermanentSlot{{Name: "cdc", Database: "shop", Plugin: "pgoutput"}}
	s.View.Status.Slots, s.Postgres.Running = []events.SlotAt{{Name: "cdc", LSN: 5 * mb}}, true
	return s
}

// b has fetched its copy a second ago.
func TestWhenAStandbyIsRestartedForItsCopies(t *testing.T) {
	const restart = "(cdc)"
	for name, c := range map[string]struct {
		change func(*Progress, *Situation)
		ends   string
	}{
		"after a quiet second":            {func(*Progress, *Situation) {}, restart},
		"not before":                      {func(_ *Progress, s *Situation) { s.Now-- }, "waiting for its turn"},
		"after one with an earlier name":  {func(_ *Progress, s *Situation) { s.Self, s.View.Members[1].PendingRestart = "c", true }, "its turn"},
		"before one with a later name":    {func(_ *Progress, s *Situation) { s.View.Members[2].PendingRestart = true }, restart},
		"not while another one starts":    {func(_ *Progress, s *Situation) { s.View.Members[2].State = "starting" }, "c is starting"},
		"not in maintenance mode":         {func(_ *Progress, s *Situation) { s.Settings.Pause = true }, "maintenance mode is on"},
		"not without the store":           {func(_ *Progress, s *Situation) { s.StoreDown = true }, "can't reach the DCS"},
		"not twice within a minute":       {func(w *Progress, s *Situation) { w.CountRestart(s) }, "only recently"},
		"at once, if it is to be primary": {func(_ *Progress, s *Situation) { s.MayAct, s.Following = true, false }, "after the promotion"},
		"not once it is promoted":         {func(_ *Progress, s *Situation) { s.Promoted = true }, "waits for a restart"},
	} {
		w, s := &Progress{}, withConsumer(standby())
		s.Following, s.Postgres.SlotCopies = true, []string{"cdc"}
		w.noteTurn(s)
		s.Now = now.Add(time.Second)
		c.change(w, s)
		due, why := w.Restart(s, false)
		if !strings.HasSuffix(why, c.ends) || due != (c.ends == restart || s.MayAct) {
			t.Errorf("%s: %v: %s", name, due, why)
		}
	}
}

func TestWhenAConsumerLosesChangesByAFailover(t *testing.T) {
	for name, c := range map[string]struct {
		change change
		fork   events.LSN
		why    string
	}{
		"the successor has a copy":    {slot("cdc", func(*events.SlotState) {}), 5 * mb, ""},
		"it has none":                 {func(*Situation) {}, 5 * mb, "without a usable copy"},
		"its copy was invalidated":    {slot("cdc", func(have *events.SlotState) { have.Lost = true }), 5 * mb, "without a usable copy"},
		"the consumer has read ahead": {slot("cdc", func(*events.SlotState) {}), 5*mb - 1, "its consumer had confirmed"},
	} {
		w, s := &Progress{}, withConsumer(standby())
		c.change(s)
		lost := w.Inherit(s)
		s.Holds, s.PrimaryUp, s.Postgres.Timeline = true, true, 2
		s.View.History = events.History{Version: 3, Lines: []events.HistoryLine{{Timeline: 1, LSN: c.fork}}}
		lost = w.Apply(s, Plan{}) || lost
		if losses := w.Losses(s.View.Status); lost != (c.why != "") || lost && (len(losses) != 1 || !strings.Contains(losses[0].Why, c.why)) {
			t.Errorf("%s: %+v", name, losses)
		}
	}
}

func TestANewLeaderKeepsSlotsForTheSameMembers(t *testing.T) {
	s := standby()
	s.View.Status.RetainSlots, s.Seen = []string{"a", "b", "c"}, []Seen{{Name: "c", At: 1}}
	new(Progress).Inherit(s)
	if !slices.Equal(s.Seen, []Seen{{Name: "a", At: now}, {Name: "c", At: now}}) {
		t.Errorf("it keeps %+v", s.Seen)
	}
}

func backsOff(until events.Instant) change {
	return func(s *Situation) { s.Copies = []Copy{{Name: "cdc", Since: now, Restarts: 1, RestartAfter: until}} }
}

func TestRestartsForOneSlotDoNotDelayAnother(t *testing.T) {
	w, s := &Progress{}, withConsumer(standby())
	plan := func(fetched ...string) Plan {
		s.Following, s.Postgres.SlotCopies, s.Memory = true, fetched, w.Memory(nil, nil)
		p := s.Plan()
		w.Apply(s, p)
		return p
	}
	plan("cdc")
	w.CountRestart(s)
	w.CountRestart(s)
	plan()
	if w.RestartDue(s) {
		t.Error("commands wait for a restart that is two minutes away")
	}
	s.Settings.Slots = append(s.Settings.Slots, events.PermanentSlot{Name: "new", Database: "shop", Plugin: "pgoutput"})
	s.View.Status.Slots = append(s.View.Status.Slots, events.SlotAt{Name: "new", LSN: 5 * mb})
	if got := plan().Logical.Fetch; len(got) != 1 || got[0].Name != "new" || !w.RestartDue(s) {
		t.Errorf("it fetches %v, and a restart is due: %t", got, w.RestartDue(s))
	}
	plan("cdc", "new")
	s.Now = now.Add(time.Second)
	if due, why := w.Restart(s, false); !due {
		t.Error(why)
	}
}

func TestThePauseAfterTheCheckOfACopy(t *testing.T) {
	const loopWait = 10 * time.Second
	for name, c := range map[string]struct {
		other Copy
		class events.Class
		from  events.LSN
		pause time.Duration
	}{
		"another one waits":      {Copy{}, events.Done, mb, 100 * time.Millisecond},
		"it was the last":        {Copy{From: mb}, events.Done, mb, time.Second},
		"the other needs none":   {Copy{Safe: true}, events.Done, mb, time.Second},
		"it is not protected":    {Copy{}, events.Done, 0, loopWait},
		"a fetch failed with it": {Copy{}, events.Unavailable, mb, loopWait},
	} {
		w := &Progress{}
		w.Logical.ID.Seq, w.Checked, w.Copies = 1, "cdc", []Copy{{Name: "cdc"}, c.other}
		w.Finish(events.ActionFinished{ID: w.Logical.ID, Class: c.class, Result: events.Result{Position: c.from}}, now, loopWait)
		if got := w.Logical.Again.Sub(now); got != c.pause {
			t.Errorf("%s: %s", name, got)
		}
	}
}

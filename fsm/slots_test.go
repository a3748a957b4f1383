package fsm

import (
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/pgregent/regent/events"
)

// played is the machine after lines of a script, for what scripts don't print.
func played(t *testing.T, script string) *env {
	e := newEnv(t)
	for line := range strings.SplitSeq(script, ";") {
		cmd, a, err := datadriven.ParseLine(strings.TrimSpace(line))
		if err != nil {
			t.Fatal(err)
		}
		e.run(&datadriven.TestData{Cmd: cmd, CmdArgs: a})
	}
	return e
}

func TestWhatIsSaidOfSlots(t *testing.T) {
	const (
		leader  = "primary slots=(pg02,pg03) permanent=cdc:logical "
		standby = "replica slots permanent=cdc:logical "
		copied  = standby + "idle=(pg01,pg03,cdc:logical) "
		// As Patroni 3.0 leaves it, without positions.
		takesOver = "; cluster rev=20 leader=pg02/L-pg02 members=(pg02,pg03); renewed leader"
		forksAt   = "; done promote postgres=primary tl=2 lsn=3000 idle=cdc:logical:900; cluster rev=22 leader=pg02/L-pg02@20 members=(pg02,pg03) history=2 fork="
	)
	for script, want := range map[string][]SlotNews{
		leader:                       nil,
		leader + "positions=cdc:800": {SlotAnew},
		leader + "lost=cdc:logical":  {SlotAnew},
		leader + "idle=cdc":          {SlotAnew},
		leader + "idle=cdc:logical; postgres primary lsn=900 slots=(pg02,pg03)":                    {SlotAnew},
		leader + "; unavailable sync-slots":                                                        {SlotFailed},
		"primary slots=(pg02,pg03) permanent=pg02:logical":                                         {SlotFailed},
		standby + "positions=cdc:800" + takesOver + "; done promote postgres=primary tl=2 lsn=960": {SlotAnew},
		standby + "positions=cdc:800; advance 62s renewing":                                        {SlotUnsafe},
		copied + "positions=cdc:900; done sync-slots lsn=900":                                      {SlotSafe},
		copied + "positions=cdc:900; done sync-slots lsn=901":                                      nil,
		copied + "positions=cdc:900; done sync-slots; advance 62s renewing":                        {SlotUnsafe},
		copied + "positions=cdc:900" + takesOver:                                                   {SlotUnsafe},
		copied + "positions=cdc:2000" + takesOver + forksAt + "1999":                               {SlotAhead},
		copied + "positions=cdc:2000" + takesOver + forksAt + "2000":                               nil,
	} {
		var got []SlotNews
		for _, n := range played(t, script).s.Permanent.Notes {
			got = append(got, n.Kind)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", script, got, want)
		}
	}
}

func TestPublishedPositionsOfSlots(t *testing.T) {
	e := played(t, "primary slots=(pg02,pg03:850) permanent=(backup,cdc:logical,gone:logical,new:logical) idle=(backup:300,cdc:logical:700) positions=gone:5000")
	want := []SlotPosition{{"backup", 300}, {"cdc", 700}, {"gone", 900}, {"pg01", 900}, {"pg02", 900}, {"pg03", 850}}
	if got := e.s.slotPositions(); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	if got := e.s.retained(); !slices.Equal(got, []string{"pg01", "pg02", "pg03"}) {
		t.Errorf("%v are retained, of which a Patroni makes physical slots", got)
	}
}

// A standby advances its slots each heartbeat, for months.
func TestAdvancingSlotsIsQuiet(t *testing.T) {
	const cluster = "cluster rev=20 leader=pg01/L-pg01@10 members=(pg01:primary,pg02,pg03) positions=cdc:700"
	e := played(t, "replica slots permanent=cdc:logical idle=(pg01,pg03,cdc:logical:700) positions=cdc:700; done sync-slots lsn=700;"+
		"postgres standby upstream=pg01 lsn=900 idle=(pg01,pg03,cdc:logical:700);"+cluster)
	quiet := func(ev events.Event) {
		t.Helper()
		after, d := e.m.Step(e.s, events.Entry{Seq: e.seq + 1, At: e.now, Wall: int64(e.now), Event: ev})
		if !Quiet(e.s, after, ev, d) {
			changed, _ := Fold(e.s, after)
			t.Errorf("%s is journaled: %s", ev.Kind(), changed.Changes)
		}
		e.step(ev)
	}
	v := e.s.view()
	v.Status.Slots = []events.SlotAt{{Name: "cdc", LSN: 800}}
	quiet(events.ClusterObserved{View: v})
	if !e.s.InFlight(SyncSlots{}) {
		t.Fatal("nothing is advanced")
	}
	quiet(events.ActionFinished{ID: e.last["sync-slots"], Action: "sync-slots", Class: events.Done})
	p := e.s.pg()
	p.Slots = args{"idle": "pg01,pg03,cdc:logical:800"}.slots(900)
	quiet(events.PostgresObserved{State: p, Began: e.now})
}

package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/slots"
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
		forksAt   = "; done promote postgres=primary tl=2 lsn=3000 idle=cdc:logical:900; " +
			"cluster rev=22 leader=pg02/L-pg02@20 members=(pg02,pg03) history=2 fork="
	)
	for script, want := range map[string][]slots.News{
		leader:                       nil,
		leader + "positions=cdc:800": {slots.Recreated},
		leader + "lost=cdc:logical":  {slots.Recreated},
		leader + "idle=cdc":          {slots.Recreated},
		leader + "idle=cdc:logical; postgres primary lsn=900 slots=(pg02,pg03)":                      {slots.Recreated},
		leader + "; unavailable sync-slots":                                                          {slots.Failed},
		"primary slots=(pg02,pg03) permanent=pg02:logical":                                           {slots.Failed},
		standby + "positions=cdc:800" + takesOver + "; done promote postgres=primary tl=2 lsn=960":   {slots.Recreated},
		standby + "positions=cdc:800; advance 62s renewing":                                          {slots.Unsafe},
		copied + "positions=cdc:900; done sync-slots lsn=900":                                        {slots.Safe},
		copied + "positions=cdc:900; done sync-slots lsn=901":                                        nil,
		copied + "positions=cdc:900; done sync-slots; advance 62s renewing":                          {slots.Unsafe},
		standby + "syncs_slots idle=cdc:logical:700:synced positions=cdc:900; advance 125s renewing": {slots.Failed, slots.Safe},
		copied + "positions=cdc:900" + takesOver:                                                     {slots.Unsafe},
	} {
		var got []slots.News
		for _, n := range played(t, script).s.Permanent.Notes {
			got = append(got, n.Kind)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", script, got, want)
		}
	}
	for fork, ahead := range map[string]bool{"1999": true, "2000": false} {
		losses := played(t, copied+"positions=cdc:2000"+takesOver+forksAt+fork).s.SlotLosses()
		if (len(losses) > 0) != ahead {
			t.Errorf("the consumer was at 2000, and the new timeline begins at %s: %v", fork, losses)
		}
	}
}

func TestPublishedPositionsOfSlots(t *testing.T) {
	e := played(t, "primary slots=(pg02,pg03:850) permanent=(backup,cdc:logical,gone:logical,new:logical) "+
		"idle=(backup:300,cdc:logical:700) positions=gone:5000 losses=gone")
	want := []events.SlotAt{
		{Name: "backup", LSN: 300}, {Name: "cdc", LSN: 700}, {Name: "gone", LSN: 900},
		{Name: "pg01", LSN: 900}, {Name: "pg02", LSN: 900}, {Name: "pg03", LSN: 850},
	}
	if got := e.s.slotSituation().Positions(); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	if got := e.s.slotSituation().Retained(); !slices.Equal(got, []string{"pg01", "pg02", "pg03"}) {
		t.Errorf("%v are retained, of which a Patroni makes physical slots", got)
	}
}

// A standby advances its slots every loop_wait, for months.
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

func TestAFailoverPrefersAMemberWithTheSlots(t *testing.T) {
	for i, lacks := range []events.NodeName{"b", "c", "b", "c"} {
		lacking := []events.SlotReport{{Name: "cdc", Logical: i < 2, Read: i >= 2, Lacks: "it has no copy yet"}}
		s := election()
		s.Race.Peers[0].Position, s.Race.Peers[0].Timeline = s.position(), s.pg().Timeline
		s.Store.View.Members = []events.Member{{Name: lacks, Slots: lacking}}
		if lacks != s.Self {
			s.Race.Peers[0].Tags.FailoverPriority = 5
		}
		if waits, why := s.race().Outranked(); waits != (lacks == s.Self) {
			t.Errorf("%s lacks the slot: %s", lacks, why)
		}
	}
}

// Each script ends in the step that decides.
func TestWhatIsDoneToASlot(t *testing.T) {
	t.Parallel()
	const (
		leader  = "primary slots=(pg02,pg03) permanent=cdc:logical idle=cdc:logical; "
		renamed = "postgres primary lsn=900 slots=(pg02,pg03) idle=cdc:logical:renamed"
		copied  = "replica slots permanent=cdc:logical idle=(pg01,pg03,cdc:logical) positions=cdc:900; done sync-slots lsn=900; " +
			"advance 1100ms renewing; "
		told   = "cluster rev=20 leader=pg01/L-pg01@10 positions=cdc:900 members=(pg02,pg03,pg01:primary:"
		former = "replica slots permanent=backup idle=(pg01,pg03,backup:700) positions=backup:700; " +
			"postgres standby upstream=pg01 lsn=900 idle=(pg01,pg03,backup:700:xmin) "
		behind = "primary slots=(pg02,pg03) slots_ttl=0s permanent=pg03; postgres primary lsn=9000000 slots=pg02 idle=pg03:100; " +
			"cluster rev=20 leader=pg01/L-pg01@5 optime=9000000 members=(pg01:primary,pg02,pg03:replica:replicatefrom=pg02)"
		delayed = "primary slots=(pg02,pg03) slots_ttl=1m; postgres primary lsn=9000000 slots=pg02 idle=pg03:100; " +
			"cluster rev=20 leader=pg01/L-pg01@5 optime=9000000 members=(pg01:primary,pg02,pg03:replica:"
		cutOff = "replica slots failsafe_mode failsafe=4/pg01,pg02,pg03 permanent=cdc:logical idle=(pg01,pg03,cdc:logical:700) " +
			"positions=cdc:700; " +
			"done sync-slots lsn=700; "
		expired  = cutOff + "asked from=pg01; cluster rev=20 members=(pg02,pg03) failsafe=4/pg01,pg02,pg03"
		vouching = "primary failsafe_mode ttl=10s loop_wait=1s failsafe=4/pg01,pg02,pg03 slots=pg02 idle=pg03:100 " +
			"members=(pg01:primary,pg02,pg03:replica:lsn=100:replicatefrom=pg02); postgres primary lsn=9000000 slots=pg02 idle=pg03:100; " +
			"advance 5s; answer name=pg02; "
		synced   = "replica slots permanent=cdc:logical syncs_slots idle=(pg01,pg03,cdc:logical:800:synced) positions=cdc:"
		unsynced = "replica slots permanent=cdc:logical syncs_slots idle=(pg01,pg03) positions=cdc:800; done sync-slots; advance "
	)
	for name, c := range map[string]struct {
		script, done string
		want         bool
	}{
		"its database is renamed":                {leader + renamed, `"remove"`, false},
		"its entry names another database":       {leader + "config slots permanent=cdc:logical:renamed", `"remove":["cdc"]`, true},
		"the entry follows the renamed database": {leader + renamed + "; config slots permanent=cdc:logical:renamed", `"remove"`, false},
		"a copy is like its original":            {copied + told + "slot)", `"fetch"`, false},
		"the original has got two_phase":         {copied + told + "twophase)", `"fetch"`, true},
		"its reader is before the restartpoint":  {former + "redo=800", `"drop"`, false},
		"its reader is past the restartpoint":    {former + "redo=600", `"drop":["backup"]`, true},
		"its member streams from another":        {behind, `"advance":{"":[{"name":"pg03","lsn":9000000}]}`, true},
		"its member doesn't stream":              {delayed + "lsn=100); advance 70s renewing", `"drop"`, false},
		"that member replays from an archive":    {delayed + "delayed=5000000)", `"advance":{"":[{"name":"pg03","lsn":5000000}]}`, true},
		"a primary without the store tells":      {cutOff + "asked from=pg01 positions=cdc:800", `"cdc","lsn":800`, true},
		"it tells of more than was replayed":     {cutOff + "asked from=pg01 positions=cdc:5000", `"cdc","lsn":900`, true},
		"another member tells":                   {cutOff + "asked from=pg03 positions=cdc:800", `"advance"`, false},
		"its leader key has expired":             {expired + "; asked from=pg01 positions=cdc:800", `"cdc","lsn":800`, true},
		"it is on another timeline":              {expired + " history=2; asked from=pg01 positions=cdc:800", `"advance"`, false},
		"its member answers in failsafe mode":    {vouching + "answer name=pg03 lsn=5000000", `"pg03","lsn":5000000`, true},
		"a synchronized copy stays ahead":        {synced + "700; advance 125s renewing", `"seed":true`, true},
		"its consumer may read again soon":       {synced + "700; advance 60s renewing", `"seed"`, false},
		"it is where its original is":            {synced + "800; advance 125s renewing", `"seed"`, false},
		"it is taken out of slots while it is made": {"primary slots=(pg02,pg03) permanent=backup; config slots; done sync-slots; " +
			"advance 1100ms renewing; " +
			"postgres primary lsn=900 slots=(pg02,pg03) idle=backup", `"drop":["backup"]`, true},
		"PostgreSQL may yet synchronize it": {unsynced + "30s renewing", `"seed"`, false},
		"PostgreSQL has not for a minute":   {unsynced + "62s renewing; done sync-slots; advance 2s renewing", `"seed":true`, true},
	} {
		if out := played(t, c.script).out.String(); strings.Contains(out, c.done) != c.want {
			t.Errorf("%s: %s: %v\n%s", name, c.done, !c.want, out)
		}
	}
}

// From PostgreSQL 16 on, replaying a vacuum of the catalog invalidates a copy that was not protected yet.
func TestWhenAFetchedCopyCounts(t *testing.T) {
	s := played(t, "replica slots permanent=cdc:logical idle=(pg01,pg03) fetched=cdc positions=cdc:900").s
	for version, counts := range map[int]bool{150018: true, 160000: false} {
		s.Postgres.State.ServerVersion, s.Postgres.State.SlotCopies = version, []string{"cdc"}
		if got := s.SlotReports(); (got[0].Lacks == "") != counts {
			t.Errorf("%d: %+v", version, got)
		}
	}
}

// A write that was decided before an operator's acknowledgement must not bring the loss back.
func TestTheStatusKeyIsGuardedWhileItHasALoss(t *testing.T) {
	out := played(t, "primary slots=(pg02,pg03) permanent=cdc:logical idle=cdc:logical; "+
		"cluster rev=20 leader=pg01/L-pg01@5 members=(pg01:primary,pg02,pg03) positions=cdc:800 losses=cdc; advance 11s renewing").out.String()
	if !strings.Contains(out, "loss=cdc version=6") {
		t.Error(out)
	}
}

func TestWALThatAMemberGivesUpRaisesTheAlarm(t *testing.T) {
	const (
		leader = "primary slots=(pg02,pg03) permanent=cdc:logical idle=cdc:logical:failover; "
		view   = "cluster rev=30 leader=pg01/L-pg01@5 members=(pg01:primary,pg02"
		gaveUp = view + ",pg03:replica:gave_up=100)"
	)
	for name, c := range map[string]struct{ script, want string }{
		"it rejoins":                    {leader + gaveUp, "may have missed"},
		"it had done so before it came": {leader + view + ",pg04:replica:gave_up=100)", ""},
		"its key was gone meanwhile":    {leader + view + "); " + gaveUp, "may have missed"},
		"its agent was restarted":       {leader + gaveUp + " losses=cdc; " + gaveUp + " losses=cdc; " + view + "); " + gaveUp, ""},
		"the alarm was acknowledged":    {leader + gaveUp + "; " + gaveUp + " losses=cdc; " + gaveUp, ""},
		"it does so again": {leader + gaveUp + "; " + gaveUp + " losses=cdc; " + view + ",pg03:replica:gave_up=200)",
			"may have missed"},
		"the slot is lost as well":      {leader + gaveUp + "; postgres primary lsn=900 slots=(pg02,pg03) lost=cdc:logical", "has missed"},
		"a standby sees it":             {"replica slots permanent=cdc:logical idle=(pg01,pg03,cdc:logical); " + gaveUp, ""},
		"there are only physical slots": {"primary slots=(pg02,pg03) permanent=backup idle=backup; " + gaveUp, ""},
	} {
		losses := played(t, c.script).s.SlotLosses()
		if len(losses) != min(len(c.want), 1) || c.want != "" && !strings.Contains(losses[0].Finding(), c.want) {
			t.Errorf("%s: %+v, want %q", name, losses, c.want)
		}
	}
	for _, sync := range []bool{false, true} {
		s := played(t, leader+view+",pg03)").s
		s.Settings.HoldConsumers, s.Settings.Sync, s.Postgres.State.ServerVersion = true, sync, 180001
		s.Store.View.Members = []events.Member{{Name: "pg03", GivenUp: "100 bytes"}}
		s.Permanent.NoteDivergedWAL(s.slotSituation())
		if alarm := len(s.SlotLosses()) > 0; alarm == sync {
			t.Errorf("consumers are held back: %v; alarm: %v", sync, alarm)
		}
	}
}

// Debezium, for one, creates a slot that it doesn't find.
func TestALossIsNoticedAlthoughTheConsumerRecreatesTheSlot(t *testing.T) {
	const (
		standby = "replica slots permanent=cdc:logical positions=cdc:800 "
		leads   = "; cluster rev=20 leader=pg02/L-pg02 members=(pg02,pg03); renewed leader; done promote postgres=primary tl=2 lsn=960 " +
			"idle=cdc:logical"
	)
	for has, loses := range map[string]bool{"idle=pg01": true, "lost=cdc:logical": true, "idle=cdc:logical:800": false} {
		if losses := played(t, standby+has+leads).s.SlotLosses(); (len(losses) > 0) != loses {
			t.Errorf("%s: %v", has, losses)
		}
	}
}

// If the primary died before the loss is recorded, a successor's copy would have skipped changes without an alarm.
func TestCopiesAreNotAdvancedPastAnUnrecordedLoss(t *testing.T) {
	s := played(t, "primary slots=(pg02,pg03) permanent=cdc:logical positions=cdc:500").s
	if got := s.slotSituation().Positions()[0]; got != (events.SlotAt{Name: "cdc", LSN: 500}) {
		t.Error(got)
	}
}

func TestIdleSlotsAreKeptFromTimingOut(t *testing.T) {
	for name, c := range map[string]struct {
		script  string
		timeout time.Duration
		want    []string
	}{
		"a standby": {"replica slots permanent=cdc:logical idle=(pg01,pg03,cdc:logical,other) positions=cdc:900", time.Minute,
			[]string{"pg01", "pg03", "cdc"}},
		"the primary":       {"primary slots=pg02 permanent=cdc:logical idle=(pg03,cdc:logical)", time.Minute, []string{"pg03"}},
		"without a timeout": {"replica slots permanent=cdc:logical idle=(pg01,pg03,cdc:logical) positions=cdc:900", 0, nil},
	} {
		s := played(t, c.script).s
		s.Postgres.State.SlotTimeout, s.Now = c.timeout, s.Now.Add(c.timeout/3)
		plan := s.slotSituation().Plan()
		var got []string
		for _, at := range slices.Concat(plan.Advance[""], plan.Advance["shop"]) {
			got = append(got, at.Name)
			if at.LSN != s.slotSituation().Slot(at.Name).Position() {
				t.Errorf("%s: %s is moved to %s", name, at.Name, at.LSN)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestADelayedReplicaThatIsPausedStillAwaitsItsDelay(t *testing.T) {
	s := played(t, "replica").s
	s.Postgres.State.Streaming, s.Postgres.State.ReplayPaused = false, true
	for _, delay := range []time.Duration{0, time.Hour} {
		s.Postgres.State.ApplyDelay = delay
		if s.Member().AwaitsDelay != (delay > 0) {
			t.Errorf("with a delay of %s: %+v", delay, s.Member())
		}
	}
}

func TestARestartForCopiesIsAnnouncedForALimitedTime(t *testing.T) {
	const standby = "replica slots permanent=cdc:logical "
	for script, want := range map[string]bool{
		"replica slots": false,
		"primary slots=(pg02,pg03) permanent=cdc:logical": false,
		standby:                       true, // the leader has yet to say that it has the slot
		standby + "positions=cdc:800": true,
		standby + "positions=cdc:800; advance 62s renewing":        false,
		standby + "idle=(pg01,pg03,cdc:logical) positions=cdc:900": false,
	} {
		if got := played(t, script).s.Member().RestartDue; got != want {
			t.Errorf("%s: %v, want %v", script, got, want)
		}
	}
}

func TestTheLossOfAPhysicalSlotIsRecorded(t *testing.T) {
	for _, c := range []struct {
		name, slot, has string
		lost            bool
	}{
		{"the copy has the reader's WAL", "backup", "idle=backup:800", false},
		{"the copy begins later", "backup", "idle=backup:5000000", true},
		{"the copy was invalidated", "backup", "lost=backup", true},
		{"a new slot would begin later", "backup", "redo=5000000", true},
		{"a new slot would have the WAL", "backup", "redo=900", false},
		{"it is a member's", "pg03", "redo=5000000", false},
	} {
		s := played(t, "replica slots permanent="+c.slot+" positions="+c.slot+":800; postgres standby upstream=pg01 lsn=9000000 "+c.has).s
		s.inheritSlots()
		if len(s.SlotLosses()) > 0 {
			t.Errorf("%s, and nobody has read the slot: %+v", c.name, s.SlotLosses())
		}
		s.Store.View.Members[0].Slots = []events.SlotReport{{Name: c.slot, Read: true}}
		s.inheritSlots()
		if got := s.SlotLosses(); (len(got) == 1 && got[0].Physical && got[0].Unsure) != c.lost {
			t.Errorf("%s: %+v", c.name, got)
		}
	}
}

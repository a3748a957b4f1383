package cutover

import (
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

const system = "7711118317991320207"

// restoring is a member's situation in a restore by a, with the old data in its directory.
func restoring(self events.NodeName, p Phase) Situation {
	c := Change{
		Kind: Restore, Phase: p, From: Generation{System: system}, To: Generation{ID: "new", System: system},
		Members: []events.NodeName{"a", "b", "c"}, Primary: "a", Last: "a", Former: "a",
	}
	r := Record{Serial: 5, Generation: c.To, Change: c}
	if p == Stopping || p == Building {
		r.Generation = c.From
	}
	return Situation{Self: self, Record: r, Note: Note{Record: r}, Cluster: Cluster{System: system}, TTL: time.Minute}
}

func TestOldDataIsBarredAlsoWhenTheStoreForgets(t *testing.T) {
	for _, p := range []Phase{Stopping, Building, Starting, Serving, Finished} {
		for _, self := range []events.NodeName{"a", "b"} {
			knows, late, bereft := restoring(self, p), restoring(self, p), restoring(self, p)
			late.Note, bereft.Record = Note{}, Record{}
			for i, s := range []Situation{knows, late, bereft} {
				if want := self != "a" || p != Stopping; s.Barred() != want {
					t.Errorf("%s, %s, case %d: barred is %t", self, p, i, !want)
				}
			}
		}
	}
}

func TestAnEarlierClustersRecordBarsNobody(t *testing.T) {
	s := restoring("b", Finished)
	s.Cluster.System = "7000000000000000001"
	if s.Barred() {
		t.Error("it is barred")
	}
}

func TestAStoreFromBeforeAnUpgradeIsCorrectedBeforeAnybodyActs(t *testing.T) {
	to := Generation{ID: "new", System: "7000000000000000002"}
	for _, phase := range []Phase{Serving, Finished} {
		s := restoring("b", phase)
		s.Record, s.Note.Has, s.Note.Record.Generation, s.Note.Record.Change.To, s.Machine.System = Record{}, to, to, to, to.System
		if !s.Barred() || !s.StaleSystem() || Next(s).Step != Remind {
			t.Errorf("%s: barred: %t, next: %v", phase, s.Barred(), Next(s))
		}
		// An operator has put data from before the upgrade back, together with the store.
		s.Machine.System = s.Cluster.System
		if phase == Finished && (s.Barred() || Next(s).Step != Forget) {
			t.Errorf("with the old data: barred: %t, next: %v", s.Barred(), Next(s))
		}
	}
}

func TestNothingIsBuiltWhileAPrimaryMayRun(t *testing.T) {
	confirmed := func(s *Situation) { s.Record.Change.Tell("b", func(r *Report) { r.Stopped = 5 }) }
	waited := func(s *Situation) { s.Memory.Awaits, s.Memory.Waited = Next(*s).Why, s.TTL }
	for name, c := range map[string]struct {
		cluster Cluster
		more    func(*Situation)
		want    Step
	}{
		"all have left":            {Cluster{}, confirmed, Proceed},
		"a leader key":             {Cluster{Leader: "b"}, confirmed, Wait},
		"a member key":             {Cluster{Members: []Member{{Name: "c"}}}, confirmed, Wait},
		"its own key":              {Cluster{Leader: "a"}, confirmed, Stop},
		"no known leader":          {Cluster{}, func(s *Situation) { s.Record.Change.Last = "" }, Wait},
		"stopped before":           {Cluster{System: Closed}, func(s *Situation) { s.Record.Change.Last = "" }, Proceed},
		"no confirmation":          {Cluster{}, func(*Situation) {}, Wait},
		"none, and a ttl is over":  {Cluster{}, waited, Proceed},
		"none, in failsafe mode":   {Cluster{Failsafe: true}, waited, Wait},
		"the operator answers":     {Cluster{Failsafe: true}, func(s *Situation) { s.Record.Change.Named = true }, Wait},
		"and promises have lapsed": {Cluster{Failsafe: true}, func(s *Situation) { s.Record.Change.Named = true; waited(s) }, Proceed},
	} {
		s := restoring("a", Stopping)
		s.Record.Change.Last, s.Note.Suspended, s.Cluster = "b", true, c.cluster
		c.more(&s)
		if Next(s).Step != c.want {
			t.Errorf("%s: %q, want %q", name, Next(s), c.want)
		}
	}
}

func TestOnlyDataThatNeverRanIsGivenUpWithoutAnOperator(t *testing.T) {
	for control, want := range map[string]Step{"as made": GiveUp, "changed": AwaitStart, "": AwaitStart} {
		s := restoring("a", Starting)
		s.Record.Change.Control, s.Note.Has, s.Control = "as made", s.Record.Generation, control
		s.Memory = Memory{Failing: AwaitStart, Failures: tries, Problem: "it doesn't start"}
		if got := Next(s).Step; got != want {
			t.Errorf("with the control file %q: %q", control, got)
		}
		s.Note.Suspended, s.Note.Failure, s.Memory = true, "it doesn't start", Memory{Down: true}
		if got := Next(s).Step; (got == GoBack) != (want == GiveUp) {
			t.Errorf("with the control file %q, once it is down: %q", control, got)
		}
	}
}

func TestCompleteDataIsNotMadeAgainUnderARecordThatWasWrittenBack(t *testing.T) {
	s := restoring("a", Building)
	s.Record.Change.Tell("a", func(r *Report) { r.Reached = &Reach{} })
	s.Note.Suspended, s.Note.Made, s.Memory.Down = true, &Made{}, true
	if got := Next(s).Step; got != Adopt {
		t.Errorf("it goes on with %q", got)
	}
}

// linked is an upgrade by links, in which these standbys have all that the primary wrote.
func linked(p Phase, whole ...events.NodeName) Situation {
	s := restoring("a", p)
	c := &s.Record.Change
	c.Kind, c.Upgrade.Transfer, c.Reuse, c.Preferred, c.Fallback = Upgrade, events.TransferLink, true, []events.NodeName{"c", "b"}, "c"
	for _, name := range c.Members {
		c.Tell(name, func(r *Report) {
			r.Reached = (&Reach{Timeline: 1, End: 8})
			if name == "a" || slices.Contains(whole, name) {
				r.Reached.End = 16
			}
		})
	}
	s.Note.Suspended, s.Memory.Down = true, true
	return s
}

func TestLinksLeaveAWayBack(t *testing.T) {
	s := linked(Building)
	s.Memory.Awaits, s.Memory.Waited = Next(s).Why, reportsWithin
	if Next(s).Step != GoBack {
		t.Errorf("without a whole standby: %v", Next(s))
	}
	for want, whole := range map[events.NodeName][]events.NodeName{"c": {"b", "c"}, "b": {"b"}} {
		s := linked(Building, whole...)
		if Next(s).Step != Build {
			t.Errorf("with %v: %v", whole, Next(s))
		}
		s.Record.Built(Made{}, time.Time{})
		c := &s.Record.Change
		if primary, _, err := c.WayBack(Cluster{}, ""); c.Fallback != want || primary != want || err != nil {
			t.Errorf("with %v the fallback is %s, and the way back %s (%v)", whole, c.Fallback, primary, err)
		}
	}
	for name, want := range map[events.NodeName]bool{"a": false, "b": true, "c": false} {
		s := linked(Serving, "b")
		s.Self = name
		if s.MayReuse() != want {
			t.Errorf("%s reuses its files: %t", name, !want)
		}
	}
}

func TestOnlyTheStandbyThatKeepsTheOldDataNeedsRoom(t *testing.T) {
	for _, tight := range [][]events.NodeName{{"b"}, {"b", "c"}} {
		c := linked(Stopping).Record.Change
		for _, name := range c.Members {
			var f events.Findings
			if slices.Contains(tight, name) {
				f.Problems, f.Tight = []string{"no room"}, []string{"no room"}
			}
			c.Tell(name, func(r *Report) { r.Format, r.Findings = Format, &f })
		}
		c.PlanReuse(Cluster{})
		problems := len(c.Reports["b"].Findings.Problems) + len(c.Reports["c"].Findings.Problems)
		if problems != len(tight)-1 || len(tight) == 1 && c.Fallback != "c" {
			t.Errorf("without room on %v: %d problems, and %s keeps the old data", tight, problems, c.Fallback)
		}
	}
}

func TestTheWayBackIsOpenWhileItsStandbyReusesItsFiles(t *testing.T) {
	s := linked(Serving, "b", "c")
	s.Self, s.Note.Has, s.Note.Reusing, s.Record.Change.Served = "c", s.Record.Generation, true, true
	if got := Next(s).Step; got != Tidy {
		t.Fatalf("it begins with %q", got)
	}
	s.Record.Change.Tell("c", func(r *Report) { r.Tidied = s.Record.Serial })
	if primary, _, err := s.Record.Change.WayBack(Cluster{}, ""); primary != "c" || Next(s).Step != Reuse {
		t.Errorf("the way back is %q (%v), and it goes on with %v", primary, err, Next(s))
	}
}

func TestNoStandbyLinksItsFilesBeforeTheWayBackIsConfirmed(t *testing.T) {
	s := linked(Serving, "b", "c")
	s.Self, s.Note.Has, s.Note.Reusing = "b", s.Record.Generation, true
	first := Next(s)
	s.Memory.Awaits, s.Memory.Waited = first.Why, time.Minute
	if first.Step != Wait || Next(s).Step != AbandonReuse {
		t.Errorf("without a word from c: %v, then %v", first, Next(s))
	}
	s.Record.Change.Tell("c", func(r *Report) { r.Tidied = s.Record.Serial })
	if got := Next(s).Step; got != Reuse {
		t.Errorf("with it: %q", got)
	}
}

func TestHeldDataIsRevertedWithoutLossAndNotFinished(t *testing.T) {
	r := restoring("a", Serving).Record
	r.Change.Served, r.Change.Hold, r.Change.Timeline = true, true, 2
	in := Cluster{Leader: "a", Members: []Member{{Name: "a", InPlace: true}}}
	for _, held := range []bool{true, false} {
		r.Change.Tell("a", func(report *Report) { report.Tidied = r.Serial })
		_, losses, err := r.Change.WayBack(in, "")
		if refused := r.MayFinish(in, []events.NodeName{"a"}) != nil; err != nil || (len(losses) == 0) != held || refused != held {
			t.Errorf("held: %t; losses: %q, %v; finishing is refused: %t", held, losses, err, refused)
		}
		if err := r.Release(time.Time{}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestThePrimaryPreparesTheArchiveOnceTheDataIsOpen(t *testing.T) {
	failing := func(s *Situation) { s.Memory = Memory{Failing: PrepareArchive, Failures: archiveTries} }
	preparedBy := func(name events.NodeName, format int) func(*Situation, *Change) {
		return func(_ *Situation, c *Change) {
			c.Archive = events.ArchiveReady
			c.Tell(name, func(r *Report) { r.Prepared = true })
			c.Tell("a", func(r *Report) { r.Format = format })
		}
	}
	for name, c := range map[string]struct {
		edit func(*Situation, *Change)
		want Step
	}{
		"open":                 {func(*Situation, *Change) {}, PrepareArchive},
		"finished":             {func(_ *Situation, c *Change) { c.Phase = Finished }, PrepareArchive},
		"reverted":             {func(_ *Situation, c *Change) { c.Back = true }, PrepareArchive},
		"reverted from a hold": {func(_ *Situation, c *Change) { c.Back, c.Hold = true, true }, PrepareArchive},
		"never started":        {func(_ *Situation, c *Change) { c.Back, c.Served = true, false }, Rest},
		"held":                 {func(_ *Situation, c *Change) { c.Hold = true }, Analyze},
		"prepared":             {preparedBy("a", PreparedFormat), Analyze},
		"after a switchover":   {preparedBy("b", PreparedFormat), PrepareArchive},
		"so, in report 4":      {preparedBy("b", ArchiveFormat), Analyze},
		"a standby":            {func(s *Situation, _ *Change) { s.Machine.Serves = false }, Rest},
		"a restore":            {func(_ *Situation, c *Change) { c.Kind = Restore }, Rest},
		"an earlier release's": {func(_ *Situation, c *Change) { c.Tell("a", func(r *Report) { r.Format = ArchiveFormat - 1 }) }, Analyze},
		"failing":              {func(s *Situation, _ *Change) { failing(s) }, Analyze},
		"failing, analyzed":    {func(s *Situation, c *Change) { failing(s); c.Analyzed = true }, PrepareArchive},
	} {
		s := restoring("a", Serving)
		change := &s.Record.Change
		change.Kind, change.Served, s.Note.Has, s.Machine.Serves = Upgrade, true, s.Record.Generation, true
		change.Tell("a", func(r *Report) { r.Format, r.Tidied = PreparedFormat, s.Record.Serial })
		c.edit(&s, change)
		if Next(s).Step != c.want {
			t.Errorf("%s: %q, want %q", name, Next(s), c.want)
		}
	}
	r := restoring("a", Serving).Record
	preparedBy("a", PreparedFormat)(nil, &r.Change)
	r.Revert(Cluster{}, "a", false, time.Now())
	if r.Change.Archive != "" || r.Change.Reports["a"].Prepared {
		t.Error("the archive counts as prepared for the old data")
	}
}

// A host that was rebuilt from a backup has no note, and the backup may be older than the generation's stamp.
func TestALeaderWithoutItsNoteKeepsItsData(t *testing.T) {
	for _, c := range []struct {
		name         string
		phase        Phase
		self, leader events.NodeName
		want         Step
	}{
		{"the leader", Finished, "a", "a", Recognize},
		{"a leader with a new name", Finished, "d", "d", Recognize},
		{"a member that has finished, without a leader", Finished, "b", "", Suspend},
		{"a member that can copy the leader", Finished, "b", "a", Suspend},
		{"a member that has missed the change", Finished, "d", "", Suspend},
		{"a leader that took part, before --finish", Serving, "a", "a", Recognize},
		{"a leader that has missed the stop", Serving, "c", "c", Suspend},
		{"a member that may not have exchanged its data", Serving, "a", "", Suspend},
		{"the leader during the outage", Starting, "a", "a", Suspend},
	} {
		s := restoring(c.self, c.phase)
		s.Cluster.Leader = c.leader
		s.Record.Change.Tell("a", func(r *Report) { r.Stopped = 1 })
		if got := Next(s).Step; got != c.want {
			t.Errorf("%s: the next step is %q", c.name, got)
		}
		s.Note = (Note{})
		if s.Barred() != (c.want == Suspend) {
			t.Errorf("%s: barred before it has noted the record: %t", c.name, s.Barred())
		}
	}
}

// A change begins at the first generation then. Data of any other would be moved away by a rollback.
func TestAnUpgradeByHandBeginsWithTheFirstGeneration(t *testing.T) {
	s := restoring("a", Finished)
	s.Note.Has, s.Cluster.System, s.Machine.System = s.Record.Generation, "7000000000000000001", system
	if Next(s).Step == Recognize {
		t.Error("the store alone has changed, and the member gives up its generation")
	}
	s.Machine.System = s.Cluster.System
	if Next(s).Step != Recognize || s.Current().ID != "" {
		t.Errorf("next: %v, generation: %v", Next(s), s.Current())
	}
	s.Note.Has = s.Current()
	if Next(s).Step != Tidy {
		t.Errorf("afterwards: %v", Next(s))
	}
}

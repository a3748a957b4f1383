package cutover

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// cases are changes to one situation, each with what must come of it.
type cases[T comparable] map[string]struct {
	edit func(*Situation, *Change)
	want T
}

func (all cases[T]) check(t *testing.T, start func() Situation, result func(*Situation) T) {
	t.Helper()
	for name, c := range all {
		s := start()
		c.edit(&s, &s.Record.Change)
		if got := result(&s); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func asItIs(*Situation, *Change) {}

func nextStep(s *Situation) Step { return Next(*s).Step }

func TestADraftIsRemovedOnlyIfNoChangeNeedsIt(t *testing.T) {
	drafted := func() Situation {
		s := linked(Building)
		s.Note.Draft = "new"
		return s
	}
	cases[bool]{
		"it is being built":       {asItIs, false},
		"it is the current data":  {func(s *Situation, c *Change) { c.Phase, s.Record.Generation = Starting, c.To }, false},
		"the change was reverted": {func(_ *Situation, c *Change) { c.Phase, c.Back = Starting, true }, true},
		"another change builds":   {func(_ *Situation, c *Change) { c.To.ID = "newer" }, true},
	}.check(t, drafted, func(s *Situation) bool { return nextStep(s) == ScrapDraft })
}

func TestFilesAreReusedOnlyWhileTheUpgradeServes(t *testing.T) {
	reusing := func() Situation {
		s := linked(Serving, "b", "c")
		s.Self, s.Note.Has, s.Note.Reusing = "c", s.Record.Generation, true
		return s
	}
	cases[Step]{
		"it serves":            {asItIs, Tidy},
		"it was reverted":      {func(_ *Situation, c *Change) { c.Back = true }, AbandonReuse},
		"another change began": {func(_ *Situation, c *Change) { c.To.ID = "newer" }, AbandonReuse},
	}.check(t, reusing, nextStep)

	whole := func() Situation {
		s := linked(Serving, "b")
		s.Self = "b"
		return s
	}
	cases[bool]{
		"it serves":       {asItIs, true},
		"it has to start": {func(_ *Situation, c *Change) { c.Phase = Starting }, false},
		"it was reverted": {func(_ *Situation, c *Change) { c.Back = true }, false},
	}.check(t, whole, (*Situation).MayReuse)
}

func TestWhatARunningMemberDoesFirst(t *testing.T) {
	running := func() Situation { return Situation{Self: "a"} }
	proposal := func(r Report) func(*Situation, *Change) {
		return func(s *Situation, _ *Change) {
			s.Record.Proposed = &Change{Imminent: true, Former: "a", Reports: map[events.NodeName]Report{"a": r}}
		}
	}
	cases[Step]{
		"nothing is under way":      {asItIs, Rest},
		"the stop is imminent":      {proposal(Report{}), Checkpoint},
		"it has run its checkpoint": {proposal(Report{Checkpointed: true}), Rest},
		"its data is yet unknown":   {func(s *Situation, _ *Change) { s.Note.Fresh = true }, Rest},
		"its data is known":         {func(s *Situation, _ *Change) { s.Note.Fresh, s.Machine.System = true, system }, Settle},
	}.check(t, running, nextStep)
}

func TestWhatASuspendedStandbyDoesWhileThePrimaryBuilds(t *testing.T) {
	fallback := func() Situation {
		s := linked(Building, "b", "c")
		s.Self = "c"
		return s
	}
	unmeasured := func(_ *Situation, c *Change) { c.Tell("c", func(r *Report) { r.Reached = nil }) }
	cases[Step]{
		"it keeps the old data":         {asItIs, MirrorFiles},
		"its copy is current":           {func(s *Situation, _ *Change) { s.Memory.Mirrored = true }, Wait},
		"another keeps the old data":    {func(s *Situation, _ *Change) { s.Self = "b" }, Wait},
		"the end of its WAL is unknown": {unmeasured, Measure},
		"the change is being reverted":  {func(s *Situation, c *Change) { unmeasured(s, c); c.Back = true }, Wait},
	}.check(t, fallback, nextStep)
}

func TestOnlyTheNewPrimaryActsWhileItStarts(t *testing.T) {
	starting := func() Situation {
		s := restoring("a", Starting)
		s.Note.Has = s.Record.Generation
		return s
	}
	cases[bool]{
		"the primary": {asItIs, false},
		"a standby":   {func(s *Situation, _ *Change) { s.Self = "b" }, true},
	}.check(t, starting, (*Situation).Barred)
}

func TestAnotherSystemInTheStoreExcusesOldDataOnlyAfterTheChange(t *testing.T) {
	const foreign = "7000000000000000001"
	s := restoring("b", Serving)
	s.Cluster.System = foreign
	if !s.Barred() {
		t.Error("old data may act while the change serves")
	}
	s.Record = (Record{})
	if s.StaleSystem() {
		t.Error("a system that has no part in the change counts as left behind by it")
	}
}

func TestLinksAreUndoneOnlyIfTheNewVersionNeverServed(t *testing.T) {
	reverted := func() Situation {
		s := linked(Starting)
		s.Record.Change.Back, s.Note.Has = true, s.Record.Change.To
		return s
	}
	cases[bool]{
		"it never served":        {asItIs, true},
		"it has served":          {func(_ *Situation, c *Change) { c.Served = true }, false},
		"the upgrade goes on":    {func(_ *Situation, c *Change) { c.Back = false }, false},
		"the files were copied":  {func(_ *Situation, c *Change) { c.Upgrade.Transfer = "" }, false},
		"on a standby":           {func(s *Situation, _ *Change) { s.Self = "b" }, false},
		"the old data is in use": {func(s *Situation, c *Change) { s.Note.Has = c.From }, false},
	}.check(t, reverted, (*Situation).UndoesLinks)
}

func TestWhoLeadsTheWayBack(t *testing.T) {
	served := func() Situation {
		s := linked(Serving, "b", "c")
		s.Record.Change.Served, s.Cluster = true, Cluster{Leader: "a", Members: []Member{{Name: "a"}, {Name: "b"}, {Name: "c"}}}
		return s
	}
	cases[events.NodeName]{
		"the one that keeps the old data": {asItIs, "c"},
		"it may not lead":                 {func(s *Situation, _ *Change) { s.Cluster.Members[2].NoFailover = true }, "b"},
		"it is away":                      {func(s *Situation, _ *Change) { s.Cluster.Members = s.Cluster.Members[:2] }, "b"},
	}.check(t, served, func(s *Situation) events.NodeName {
		primary, _, _ := s.Record.Change.WayBack(s.Cluster, "") // a refusal names nobody
		return primary
	})

	s := served()
	s.Cluster.Leader, s.Cluster.Failsafe = "", true
	for named, refused := range map[events.NodeName]bool{"": true, "c": false} {
		if _, _, err := s.Record.Change.WayBack(s.Cluster, named); errors.Is(err, ErrHiddenPrimary) != refused {
			t.Errorf("in failsafe mode without a leader, to %q: %v", named, err)
		}
	}
}

func TestAWayBackToANamedMemberWarnsOfWhatItMayLack(t *testing.T) {
	building := func() Situation { return linked(Building, "b") }
	cases[bool]{
		"it has all":                  {asItIs, false},
		"it has less":                 {func(_ *Situation, c *Change) { c.Tell("b", func(r *Report) { r.Reached.End = 8 }) }, true},
		"the old data may have begun": {func(_ *Situation, c *Change) { c.Back, c.Phase = true, Starting }, true},
	}.check(t, building, func(s *Situation) bool {
		_, losses, err := s.Record.Change.WayBack(Cluster{}, "b")
		if err != nil {
			t.Error(err)
		}
		return slices.ContainsFunc(losses, func(loss string) bool { return strings.Contains(loss, "may not have received") })
	})
}

func TestARestoreThatEndsAtAGapWaitsUntilItIsRepeatedOrAccepted(t *testing.T) {
	short := Made{System: system, Timeline: 2, Gap: "a segment is missing"}
	for _, accept := range []bool{false, true} {
		r := restoring("a", Building).Record
		if r.PassGap(accept, time.Time{}) == nil {
			t.Error("a restore that still runs has passed a gap")
		}
		r.Built(short, time.Time{})
		if !r.Change.Short() || r.Generation.ID == "new" {
			t.Fatalf("the short data has become the cluster's: %+v", r)
		}
		serial := r.Serial
		if err := r.PassGap(accept, time.Time{}); err != nil || r.Change.Short() || (r.Serial == serial) != accept {
			t.Fatalf("accepted %t: %v, %+v", accept, err, r)
		}
		r.Built(short, time.Time{})
		if r.Change.Short() == accept || (r.Generation.ID == "new") != accept {
			t.Errorf("accepted %t: %+v", accept, r)
		}
	}
}

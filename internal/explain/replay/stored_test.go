package replay

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/internal/lab/recorded"
)

// Every fact of a former release's journal is read, and an agent goes on with it.
func TestAFormerReleasesJournalOpens(t *testing.T) {
	dir := filepath.Join(recorded.Unpack(t, "testdata/journal-c631cde.tar.gz"), "journal")
	kinds := map[events.Kind]int{}
	for e, err := range journal.Read(dir) {
		if err != nil {
			t.Fatal(err)
		}
		if r := e.Record; !r.Derived && r.Kind != journal.KindSnapshot && r.Kind != KindQuiet {
			fact, err := Entry(r)
			if err != nil {
				t.Fatal(err)
			}
			kinds[fact.Event.Kind()]++
		}
	}
	if kinds[events.AgentStarted{}.Kind()] != 2 || kinds[events.ShutdownRequested{}.Kind()] != 2 || len(kinds) < 15 {
		t.Errorf("facts read: %v", kinds)
	}
	if report, err := Check(dir, AnyProgram); err != nil {
		t.Errorf("%+v: %v", report, err)
	}
	j, found, err := journal.Open(dir, journal.Options{})
	ctx, stop := context.WithCancel(t.Context())
	stop()
	defer func() { _ = j.Run(ctx) }()
	if err != nil || len(found.Problems) > 0 || found.Snapshot == nil {
		t.Fatalf("%+v, %v", found, err)
	}
	state, err := Resume(found)
	if m := state.Memory; !errors.Is(err, ErrOtherRules) || state.Boot != "" || m.Leader != "n1" || m.System != "7722871357132514118" ||
		len(m.Config) == 0 {
		t.Errorf("%v; remembered is %+v", err, state.Memory)
	}
}

func TestTheJournalsOf567c756OpenWhole(t *testing.T) {
	journalsOpenWhole(t, recorded.Member(t), "pg1", recorded.System)
}

func TestTheJournalsOfD22623aOpenWhole(t *testing.T) {
	journalsOpenWhole(t, recorded.SiteMember(t), "n2", recorded.SiteSystem)
}

func TestTheJournalsOfA7e6c35OpenWhole(t *testing.T) {
	journalsOpenWhole(t, recorded.JoinedMember(t), recorded.JoinedLeader, recorded.JoinedSystem)
}

func journalsOpenWhole(t *testing.T, member string, leader events.NodeName, system events.SystemID) {
	dir := filepath.Join(member, "run/journal")
	kinds := map[events.Kind]bool{}
	for e, err := range journal.Read(dir) {
		if err != nil {
			t.Fatal(err)
		}
		if r := e.Record; !r.Derived && r.Kind != journal.KindSnapshot && r.Kind != KindQuiet {
			fact, err := Entry(r)
			if err != nil {
				t.Fatal(err)
			}
			recorded.Whole(t, r.Payload, fact.Event)
			kinds[fact.Event.Kind()] = true
		}
	}
	if len(kinds) < 15 {
		t.Errorf("facts read: %v", kinds)
	}

	steps, err := Steps(dir)
	for e := range journal.Read(StepsDir(dir)) {
		if i := slices.IndexFunc(steps, func(s Taken) bool { return s.Seq == e.Seq }); i >= 0 {
			recorded.Whole(t, e.Payload, steps[i].Step)
		} else if e.Kind == KindStep {
			t.Errorf("step %d is not read", e.Seq)
		}
	}
	if err != nil || len(steps) < 10 {
		t.Errorf("%d steps of the upgrade or restore: %v", len(steps), err)
	}

	j, found, err := journal.Open(dir, journal.Options{})
	if err != nil || len(found.Problems) > 0 {
		t.Fatalf("%v, %v", found.Problems, err)
	}
	ctx, stop := context.WithCancel(t.Context())
	stop()
	defer func() { _ = j.Run(ctx) }()
	state, err := Resume(found)
	resumed := errors.Is(err, ErrOtherRules) || err == nil && system == recorded.JoinedSystem // the latest release may have today's table
	if m := state.Memory; !resumed || m.Leader != leader || m.System != system || len(m.Members) != 2 {
		t.Errorf("%v; remembered is %+v", err, m)
	}
}

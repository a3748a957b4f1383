package replay

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/sandbox/recorded"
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

func TestTheJournalsOf0eb5a2fOpenWhole(t *testing.T) {
	journalsOpenWhole(t, recorded.QuorumMember(t), recorded.QuorumLeader, recorded.QuorumSystem)
}

// An upgrade can come at any moment. The state may have lost fields since, but what it remembers of the cluster is used.
func TestEverySnapshotOf0eb5a2fIsResumed(t *testing.T) {
	phases, stretches := map[fsm.Phase]bool{}, 0
	for _, dir := range []string{"run/journal", "leader/run/journal"} {
		var parts []journal.Recovered
		for e, err := range journal.Read(filepath.Join(recorded.QuorumMember(t), dir)) {
			switch r := e.Record; {
			case err != nil:
				t.Fatal(err)
			case r.Kind == journal.KindSnapshot:
				parts = append(parts, journal.Recovered{Snapshot: &r})
			case len(parts) > 0:
				parts[len(parts)-1].Records = append(parts[len(parts)-1].Records, r)
				if r.Kind == KindQuiet {
					stretches++
				}
			}
		}
		for _, part := range parts {
			var stored struct {
				State struct{ Memory json.RawMessage }
			}
			if err := json.Unmarshal(part.Snapshot.Payload, &stored); err != nil {
				t.Fatal(err)
			}
			state := resumed(t, journal.Recovered{Snapshot: part.Snapshot})
			recorded.Whole(t, stored.State.Memory, state.Memory)
			phases[state.Phase] = true
			resumed(t, part)
		}
	}
	if !phases[fsm.Leading] || !phases[fsm.Following] || stretches == 0 {
		t.Errorf("the snapshots have the phases %v, and %d quiet stretches follow", phases, stretches)
	}
}

// resumed accepts that the release has had other rules.
func resumed(t *testing.T, found journal.Recovered) fsm.State {
	t.Helper()
	state, err := Resume(found)
	if err != nil && !errors.Is(err, ErrOtherRules) {
		t.Fatalf("from record %d: %v", found.Snapshot.Seq, err)
	}
	return state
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
	usable := errors.Is(err, ErrOtherRules) || err == nil && system == recorded.QuorumSystem // the latest release may have today's table
	if m := state.Memory; !usable || m.Leader != leader || m.System != system || len(m.Members) != 2 {
		t.Errorf("%v; remembered is %+v", err, m)
	}
}

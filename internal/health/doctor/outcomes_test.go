package doctor

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/health"
)

//go:generate env REGENT_GENERATE=1 go test -count 1 -run ^TestFaultsThatTwoSee .

// seenBy says who has noticed a fault: the member's agent, doctor itself, or both.
type seenBy struct{ agent, doctor bool }

// sharedFault is a fault that both the assessment and one of doctor's checks can find.
type sharedFault struct {
	name, check   string
	agent, doctor func(fixture)
}

// diskFault is of the data's disk, with that many GB of 100 free, and whatever else edit does to it.
func diskFault(name string, free int64, edit func(*health.HostDisk)) sharedFault {
	d := health.HostDisk{Holds: []string{"data", "WAL"}, Postgres: true, WAL: true,
		Disk: health.Disk{Dir: "/data", Free: free << 30, Size: 100 << 30}}
	if edit != nil {
		edit(&d)
	}
	return sharedFault{"disk " + name, "disks", func(w fixture) {
		w.reports[0].Disks = []health.Disk{d.Disk}
		w.reports[0].Disks[0].NoInodes = d.Inodes > 0 && d.FreeInodes == 0
	}, func(w fixture) { w.host.disks = []health.HostDisk{d} }}
}

func slotFault(name string, member int, s health.ServerSlot) sharedFault {
	return sharedFault{"slot " + name, "slots", func(w fixture) { w.reports[member].AddSlot(s.Name, s.Active, s.Kept) },
		func(w fixture) { w.members[member].server.Slots = []health.ServerSlot{s} }}
}

func backlogFault(name string, files int, oldest time.Duration, failing string) sharedFault {
	return sharedFault{"archive " + name, "archiving", func(w fixture) {
		w.reports[0].Key.Archive, w.reports[0].ArchiveWait = events.Archiving{Waiting: files, Failing: failing}, oldest
	}, func(w fixture) {
		w.server().Waiting, w.server().Oldest, w.server().Failing = int64(files), int64(oldest.Seconds()), failing
	}}
}

func sharedFaults() []sharedFault {
	unreachable := func(w fixture) { w.reports[2] = health.Report{Member: "pg3", Unreachable: "no answer"} }
	return []sharedFault{
		diskFault("with 20% free", 20, nil),
		diskFault("with 10% free", 10, nil),
		diskFault("with 3% free", 3, nil),
		diskFault("with 1% free", 1, nil),
		diskFault("that is full", 0, nil),
		diskFault("that is read-only", 20, func(d *health.HostDisk) { d.ReadOnly = true }),
		diskFault("with few inodes", 10, func(d *health.HostDisk) { d.Inodes, d.FreeInodes = 1000, 10 }),
		diskFault("without inodes", 20, func(d *health.HostDisk) { d.Inodes = 1000 }),
		diskFault("in memory", 20, func(d *health.HostDisk) { d.Volatile = true }),
		diskFault("of the store that is full", 0, func(d *health.HostDisk) { d.Holds, d.Postgres, d.WAL = []string{"store"}, false, false }),
		slotFault("unread, small", 0, health.ServerSlot{Name: "cdc", Kept: 1 << 20}),
		slotFault("unread", 0, health.ServerSlot{Name: "cdc", Kept: 2 << 30}),
		slotFault("unread, larger than the free space", 0, health.ServerSlot{Name: "cdc", Kept: 60 << 30}),
		slotFault("slow", 0, health.ServerSlot{Name: "cdc", Active: true, Kept: 2 << 30}),
		slotFault("very slow", 0, health.ServerSlot{Name: "cdc", Active: true, Kept: 5 << 30}),
		slotFault("of a member", 0, health.ServerSlot{Name: "pg3", Kept: 5 << 30}),
		slotFault("of a member on a standby", 1, health.ServerSlot{Name: "pg3", Kept: 2 << 30}),
		slotFault("old", 0, health.ServerSlot{Name: "cdc", Active: true, Age: 1e9}),
		slotFault("lost", 0, health.ServerSlot{Name: "cdc", Lost: true}),
		backlogFault("in passing", 3, time.Minute, ""),
		backlogFault("after a burst", 12, 2*time.Second, ""),
		backlogFault("slow", 12, time.Minute, ""),
		backlogFault("late", 12, time.Hour, ""),
		backlogFault("failing", 1, time.Second, "0001"),
		{"member unreachable", "members", unreachable, func(w fixture) { w.members[2].agentErr = errNoAnswer }},
		{"member behind a TLS error", "members", func(w fixture) {
			unreachable(w)
			w.reports[2].TLS = &health.TLSFailure{Cause: "it has expired", Remedy: "Renew it"}
		}, func(w fixture) {
			w.members[2].agentErr = &restclient.TLSError{Cause: "it has expired", Remedy: "Renew it"}
		}},
		{"member that left a slot", "members", func(w fixture) { w.reports[0].Missing = []health.Absent{{Name: "pg4"}} },
			func(w fixture) { w.view.Status.RetainSlots = []string{"pg4"} }},
		{"store server down", "store", func(w fixture) { w.reports[0].StoreDown = []health.StoreServer{{Name: "pg3", Addr: "10.0.0.3:2222"}} },
			func(w fixture) { w.servers[2].Down = "no answer" }},
		{"store server down with its member", "store", unreachable, func(w fixture) { w.servers[2].Down = "no answer" }},
		{"journal failing", "disks", func(w fixture) {
			w.reports[1].Trouble = health.Trouble{Code: health.JournalFailing, Remedy: "Make room."}
		},
			func(w fixture) { w.members[1].agent.Regent.Journal = "no space" }},
		{"commits local", "parameters", func(w fixture) { w.view.Sync.Leader, w.reports[0].LocalCommit = "pg1", true },
			set(0, "synchronous_commit", "local")},
	}
}

// outcome describes the findings above OK, and what is left of them if the fault's check is skipped.
func (f sharedFault) outcome(t *testing.T, seen seenBy) string {
	w := newFixture(t)
	if seen.agent {
		f.agent(w)
	}
	if seen.doctor {
		f.doctor(w)
	}
	ofThisHost := []string{"configuration", "permissions", "programs", "watchdog", "layout"}
	r := w.runChecks(ofThisHost)
	text := fmt.Sprintf("%s, seen by %+v: exit %d\n", f.name, seen, r.ExitCode())
	for _, found := range r.Findings {
		if found.Level > OK {
			text += fmt.Sprintf("  %s %s: %s\n    -> %s\n", found.Level, found.Check, found.Text, found.Advice)
		}
	}
	for _, found := range w.runChecks(append(ofThisHost, f.check)).Findings {
		if found.Level > OK {
			text += fmt.Sprintf("  without %s: %s %s\n", f.check, found.Level, found.Check)
		}
	}
	return text
}

func TestFaultsThatTwoSeeAreReportedOnceAtTheHigherLevel(t *testing.T) {
	const file = "testdata/outcomes.txt"
	var got []string
	for _, f := range sharedFaults() {
		for _, seen := range []seenBy{{agent: true}, {doctor: true}, {agent: true, doctor: true}} {
			got = append(got, f.outcome(t, seen))
		}
	}
	if os.Getenv("REGENT_GENERATE") != "" {
		if err := os.WriteFile(file, []byte(strings.Join(got, "\n")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	stored, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Split(strings.TrimSpace(string(stored)), "\n\n")
	for _, outcome := range got {
		if !slices.Contains(want, strings.TrimSpace(outcome)) {
			t.Errorf("%s lacks this; if it is right, run go generate:\n%s", file, outcome)
		}
	}
	if len(got) != len(want) {
		t.Errorf("%s has %d outcomes, not %d", file, len(want), len(got))
	}
}

// Without the store the assessment is that of this host's agent, which may be of a release with other words.
func TestRewordedProblemsAreStillReportedOnce(t *testing.T) {
	for _, f := range sharedFaults() {
		findings := func(reword bool) (levels []Level) {
			w := newFixture(t)
			f.doctor(w)
			if w.host.disks[0].Postgres { // an agent reports no other disk
				f.agent(w)
			}
			w.agentsVerdict, w.StoreErr = w.assess(), errNoAnswer
			for i := range w.agentsVerdict.Problems {
				p := &w.agentsVerdict.Problems[i]
				if reword {
					p.Title, p.Cause, p.Remedy = fmt.Sprintf("Other words %d.", i), "", "Other advice."
				}
			}
			for _, found := range w.runChecks(nil).Findings {
				levels = append(levels, found.Level)
			}
			return levels
		}
		if got, want := findings(true), findings(false); !slices.Equal(got, want) {
			t.Errorf("%s:\ngot  %v\nwant %v", f.name, got, want)
		}
	}
}

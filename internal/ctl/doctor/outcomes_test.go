package doctor

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config/restclient"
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

func diskFault(name string, d disk) sharedFault {
	d.path, d.total = "/data", 100<<30
	return sharedFault{"disk " + name, "disks", func(w fixture) {
		w.reports[0].Disks = []health.Disk{{
			Dir: d.path, Free: d.free, Size: d.total, ReadOnly: d.readOnly, NoInodes: d.files > 0 && d.freeFiles == 0,
		}}
	}, func(w fixture) { w.host.disks = []disk{d} }}
}

func slotFault(name string, member int, s slot) sharedFault {
	return sharedFault{"slot " + name, "slots", func(w fixture) { w.reports[member].AddSlot(s.Name, s.Active, s.Kept) },
		func(w fixture) { w.members[member].server.Slots = []slot{s} }}
}

func backlogFault(name string, files int, oldest time.Duration, failing string) sharedFault {
	return sharedFault{"archive " + name, "archiving", func(w fixture) {
		w.reports[0].Key.Archive, w.reports[0].ArchiveWait = events.Archiving{Waiting: files, Failing: failing}, oldest
	}, func(w fixture) {
		w.server().Waiting, w.server().Oldest, w.server().Failing = int64(files), int64(oldest.Seconds()), failing
	}}
}

func sharedFaults() []sharedFault {
	wal, unreachable := []string{"data", "WAL"}, func(w fixture) { w.reports[2] = health.Report{Member: "pg3", Unreachable: "no answer"} }
	return []sharedFault{
		diskFault("with 20% free", disk{holds: wal, free: 20 << 30}),
		diskFault("with 10% free", disk{holds: wal, free: 10 << 30}),
		diskFault("with 3% free", disk{holds: wal, free: 3 << 30}),
		diskFault("with 1% free", disk{holds: wal, free: 1 << 30}),
		diskFault("that is full", disk{holds: wal}),
		diskFault("that is read-only", disk{holds: wal, free: 20 << 30, readOnly: true}),
		diskFault("with few inodes", disk{holds: wal, free: 10 << 30, files: 1000, freeFiles: 10}),
		diskFault("without inodes", disk{holds: wal, free: 20 << 30, files: 1000}),
		diskFault("in memory", disk{holds: wal, free: 20 << 30, volatile: true}),
		diskFault("of the store that is full", disk{holds: []string{"store"}}),
		slotFault("unread, small", 0, slot{Name: "cdc", Kept: 1 << 20}),
		slotFault("unread", 0, slot{Name: "cdc", Kept: 2 << 30}),
		slotFault("unread, larger than the free space", 0, slot{Name: "cdc", Kept: 60 << 30}),
		slotFault("slow", 0, slot{Name: "cdc", Active: true, Kept: 2 << 30}),
		slotFault("very slow", 0, slot{Name: "cdc", Active: true, Kept: 5 << 30}),
		slotFault("of a member", 0, slot{Name: "pg3", Kept: 5 << 30}),
		slotFault("of a member on a standby", 1, slot{Name: "pg3", Kept: 2 << 30}),
		slotFault("old", 0, slot{Name: "cdc", Active: true, Age: 1e9}),
		slotFault("lost", 0, slot{Name: "cdc", Lost: true}),
		backlogFault("in passing", 3, time.Minute, ""),
		backlogFault("after a burst", 12, 2*time.Second, ""),
		backlogFault("slow", 12, time.Minute, ""),
		backlogFault("late", 12, time.Hour, ""),
		backlogFault("failing", 1, time.Second, "0001"),
		{"member unreachable", "members", unreachable, func(w fixture) { w.members[2].agentErr = errSilent }},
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
	w := newWard(t)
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

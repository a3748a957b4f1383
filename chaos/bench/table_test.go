package bench

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/live"
)

func TestACellSaysHowManyTrialsItHasAndHidesNoHarm(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		trials      []Trial
		long, short string
		failed      bool
	}{
		{nil, "**not measured**", "**not measured**", true},
		{[]Trial{{Outage: s}}, "1.00 s<br>one trial", "1.00 s, one trial", false},
		{[]Trial{{Outage: 9 * s}, {Outage: s}, {Outage: 2 * s}}, "2.00 s<br>3 trials: 1.00 s to 9.00 s", "2.00 s", false},
		{[]Trial{{Outage: s, Lost: 7}, {Outage: 2 * s, Lost: 3, Two: s}},
			"2.00 s<br>2 trials: 1.00 s to 2.00 s<br>**two primaries for 1.00 s**<br>**rows lost: 7**",
			"2.00 s, **two primaries for 1.00 s**, **rows lost: 7**", false},
		{[]Trial{{Failure: "no cluster"}, {Outage: s}},
			"1.00 s<br>one trial<br>**failed trials: 1**", "1.00 s, one trial, **failed trials: 1**", true},
	} {
		cell := Cell{Trials: c.trials}
		failed := len(Results{Cells: []Cell{cell}}.Failed()) > 0
		if cell.text(server, false) != c.long || cell.text(server, true) != c.short || failed != c.failed {
			t.Errorf("%v: %q and %q, failed: %t", c.trials, cell.text(server, false), cell.text(server, true), failed)
		}
	}
}

func TestEveryEventIsAScript(t *testing.T) {
	for _, c := range new(Results).cases(Options{Manual: true}) {
		if _, err := live.Compose(c.Name, c.Steps); err != nil && c.Probe == nil && c.Alone == nil {
			t.Error(err)
		}
	}
}

func TestACellOfALaterRunReplacesOnlyItsOwnAndNeedsTheSameBuild(t *testing.T) {
	cell := func(event string, outage time.Duration) Cell {
		return Cell{Subject: regent, Database: empty, Event: event, Trials: []Trial{{Outage: outage}}}
	}
	for i, later := range []Results{{Build: "a"}, {Build: "b"}, {Build: "a", Patroni: "Patroni 5"}} {
		r := Results{Build: "a", Cells: []Cell{cell(stop, 1), cell(switchover, 2)}}
		later.Cells = []Cell{cell(stop, 3)}
		err, want := r.Replace(later), []time.Duration{3, 1, 1}[i]
		if (err == nil) != (i == 0) || r.cell(regent, empty, stop).median(server) != want || len(r.Cells) != 2 {
			t.Errorf("after %+v: %+v, %v", later, r.Cells, err)
		}
	}
}

func TestAFailedSwitchoverKeepsItsCostAndIsMeasuredAgain(t *testing.T) {
	values := map[string]float64{AgentCPU: 2, ServerCPU: 1, TempFiles: 7}
	r := Results{Cells: []Cell{
		{Subject: regent, Database: grown, Event: cost, Trials: []Trial{{Values: values, Failure: "refused"}}},
		{Subject: patroni, Database: grown, Event: cost, Trials: []Trial{{Outage: time.Second}}},
	}}
	for _, want := range []string{"| 3.0 (1.0)<br>**temporary files: 7** | **not measured** |", "| **failed** | 1.00 s |"} {
		if got := string(r.growthTable()); !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
	for name, want := range map[string]bool{"Regent/growth/cost": true, "Patroni/growth/cost": false, "Regent/init/host": true} {
		if slices.Contains(r.Unfinished(), name) != want {
			t.Errorf("%s is unfinished: %t", name, !want)
		}
	}
}

func TestTheReadmeSaysWhichSettingsItsFiguresHad(t *testing.T) {
	cell := func(subject, database, event string, outage time.Duration) Cell {
		seen := map[ways.Way]ways.Seen{ways.MultiHost: {Outage: outage * time.Second}}
		return Cell{Subject: subject, Database: database, Event: event, Trials: []Trial{{Clients: seen}, {Clients: seen}}}
	}
	withoutQuorum := []Cell{cell(regent, empty, "host-sync", 3), cell(patroni, empty, "host-sync", 4), cell(regent, quorum, "host", 5)}
	for _, c := range []struct {
		cells            []Cell
		timings, figures string
	}{
		{withoutQuorum, "`loop_wait` 1 and `retry_timeout` 3", "| 3.00 s | 4.00 s |"},
		{append(withoutQuorum, cell(patroni, quorum, "host", 6)), "`loop_wait` 5 and `retry_timeout` 5", "| 5.00 s | 6.00 s |"},
	} {
		got := string(Results{Cells: c.cells}.headline())
		if !strings.Contains(got, c.timings) || !strings.Contains(got, c.figures) || strings.Count(got, "host dies") != 1 {
			t.Errorf("want %s, and one dead host with %s:\n%s", c.timings, c.figures, got)
		}
	}
}

func TestThePagesShowTheKeptResults(t *testing.T) {
	read := func(file string) []byte {
		text, err := os.ReadFile("../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	var r Results
	if err := json.Unmarshal(read("docs/reference/performance.json"), &r); err != nil {
		t.Fatal(err)
	}

	for _, s := range r.Sections() {
		if !strings.Contains(string(read(s.Page)), string(s.Text)) {
			t.Errorf("%s lacks this table; run `make figures ARGS=--render`:\n%s", s.Page, s.Text)
		}
	}
}

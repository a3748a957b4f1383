package chronicle

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/explain/replay"
)

func TestAHoldIsPartOfTheOutageOfARestore(t *testing.T) {
	served := func(second, down int, edit func(*cutover.Change)) Entry {
		c := cutover.Change{Kind: cutover.Restore, Phase: cutover.Serving, Primary: "a", Last: "a", Former: "a", Served: true, Down: at(down)}
		edit(&c)
		return Entry{Time: at(second), Replacement: servedBy(&c, c.Primary)}
	}
	open := func(*cutover.Change) {}
	held := served(20, 10, func(c *cutover.Change) { c.Hold = true })
	back := served(42, 40, func(c *cutover.Change) { c.Hold, c.Back = true, true })
	const same, ran = "the cluster went through a restore", "an operator ran regent restore"
	for want, entries := range map[string][]Entry{
		same + ", 10s, " + ran + ", lost true;":                                             {served(20, 10, open)},
		"a restore is on hold, 1m30s, " + ran + " --hold, lost true;":                       {held},
		same + ", 20s, " + ran + " --hold, lost true;":                                      {held, served(30, 10, open), served(31, 10, open)},
		"the restore was reverted, 32s, " + ran + " --hold, and then --revert, lost false;": {held, back},
		same + ", 10s, " + ran + ", lost true;the restore was reverted, 2s, " + ran + " --revert, lost true;": {
			served(20, 10, open), served(42, 40, func(c *cutover.Change) { c.Back = true }),
		},
	} {
		// In one case no member has seen the leader key free, and in the other one has, for a part of the time.
		for _, seen := range [][]Sighting{{{at(1), "a", 1, false}}, {{at(1), "a", 1, false}, {at(12), "", 2, false}, {at(19), "a", 3, false}}} {
			got := ""
			for _, o := range Merge(at(0), at(100), []Account{{Member: "a", Entries: entries, Sightings: seen}}).Outages {
				got += fmt.Sprintf("%s, %s, %s, lost %t;", o, o.Length(), o.Cause, o.Lost)
			}
			if got != want {
				t.Errorf("got  %s\nwant %s", got, want)
			}
		}
	}
}

// journalOf writes the steps in which a member notes each of these records, one at each second that is given.
func journalOf(t *testing.T, records map[int]cutover.Change) *Book {
	dir := t.TempDir()
	j, _, err := journal.Open(replay.StepsDir(dir), journal.Options{})
	if err != nil {
		t.Fatal(err)
	}
	var s cutover.Situation
	for _, second := range slices.Sorted(maps.Keys(records)) {
		s.Note.Record, s.Record = s.Record, cutover.Record{Serial: int64(second), Change: records[second]}
		payload, _ := json.Marshal(replay.Step{Situation: s, Decision: cutover.Next(s)})
		if _, err := j.Append(journal.Record{Kind: replay.KindStep, Wall: at(second).UnixNano(), Payload: payload}); err != nil {
			t.Fatal(err)
		}
	}
	over, end := context.WithCancel(t.Context())
	end()
	if err := j.Run(over); err != nil {
		t.Fatal(err)
	}
	return Open(dir)
}

func TestUpgradesAreToldApartWithoutThePrimarysAccount(t *testing.T) {
	record := func(phase cutover.Phase, down, up int, hold, back bool) cutover.Change {
		c := cutover.Change{Kind: cutover.Upgrade, Phase: phase, Primary: "a", Last: "a", Former: "a", Served: true,
			Down: at(down), Back: back,
			Hold: hold}
		if up > 0 {
			c.Up = at(up)
		}
		return c
	}
	records := map[int]cutover.Change{
		10: record(cutover.Stopping, 10, 0, true, false), 21: record(cutover.Serving, 10, 20, true, false),
		40: record(cutover.Stopping, 40, 0, true, true), 46: record(cutover.Serving, 40, 45, true, true),
		200: record(cutover.Stopping, 200, 0, false, false), 211: record(cutover.Serving, 200, 210, false, false),
	}
	check := func(since, until int, want string) {
		t.Helper()
		b, err := journalOf(t, records).Account(at(since), at(until), nil)
		got := ""
		for _, o := range Merge(at(since), at(until), []Account{b}).Outages {
			got += fmt.Sprintf("%s, %s, unsure %t, lost %t;", o, o.Length(), o.AtLeast, o.Lost)
		}
		if err != nil || got != want {
			t.Errorf("%v\ngot  %s\nwant %s", err, got, want)
		}
	}
	const second = "the cluster went through a major upgrade, 10s, unsure false, lost false;"
	check(0, 300, "the major upgrade was reverted, 35s, unsure false, lost false;"+second)
	check(30, 300, "the major upgrade was reverted, 35s, unsure false, lost false;"+second)
	check(100, 300, second)
	check(25, 35, "a major upgrade is on hold, 25s, unsure false, lost false;")
	delete(records, 40) // the member was down during the revert
	delete(records, 46)
	check(0, 300, "the cluster went through a major upgrade, 10s, unsure true, lost false;"+second)
}

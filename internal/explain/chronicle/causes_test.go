package chronicle

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// lives returns an account with the spans that those phases make, from the first second to the hundredth. The agent is down
// from an entry without a phase and words until the next.
func lives(name events.NodeName, entries ...Entry) Account {
	a := Account{Member: name, Present: &Present{}, Sightings: []Sighting{{Time: at(1), Leader: "a", Revision: 1}}}
	down := false
	for _, e := range entries {
		dies := e == Entry{Time: e.Time}
		if n := len(a.Spans); n > 0 && !down && (e.Phase != "" || dies) {
			a.Spans[n-1].To = e.Time
		}
		down = dies
		if e.Phase != "" {
			a.Spans = append(a.Spans, Span{e.Time, at(100), e.Phase})
		}
		if !dies {
			a.Entries = append(a.Entries, e)
		}
	}
	return a
}

func enters(second int, phase fsm.Phase) Entry {
	return Entry{Time: at(second), Phase: phase, Why: "it is " + string(phase), Started: phase == fsm.Init}
}

func dies(second int) Entry { return Entry{Time: at(second)} }

// opens is the measurement of an outage of a from the tenth second to the sixtieth.
var opens = Entry{Time: at(60), Outage: &events.OutageMeasured{From: "a", Began: 10e9, Opened: 60e9}}

func (a Account) seesFree(from, to int, next events.NodeName) Account {
	a.Sightings = append(a.Sightings, Sighting{Time: at(from), Revision: 2}, Sighting{Time: at(to), Leader: next, Revision: 3})
	return a
}

func TestACauseIsWhatBeganAnOutageAndWhatProlongedIt(t *testing.T) {
	leads, follows := enters(1, fsm.Leading), enters(1, fsm.Following)
	noStore, storeBack := Entry{Time: at(8), NoStore: true}, Entry{Time: at(58), StoreBack: true}
	dead := lives("a", leads, dies(10), enters(90, fsm.Init))
	demoted := lives("a", leads, noStore, enters(10, fsm.Demoting), enters(11, fsm.Following), storeBack, enters(60, fsm.Leading), opens)
	away := func(name events.NodeName) Account { return lives(name, follows, dies(5), enters(57, fsm.Init)) }
	heir := func(before ...Entry) Account {
		return lives("b", append(append([]Entry{follows}, before...), enters(60, fsm.Leading), opens)...).seesFree(20, 59, "b")
	}
	waiting := lives("a", leads)
	waiting.Blocks = []Block{{From: at(10), To: at(60), Kind: NoStandby}}
	const died, prolonged = "a became unreachable: its agent or its host died", ". What prolonged it: "
	const gone = died + " or froze, or it was cut off" // a restart after the outage proves nothing
	for name, c := range map[string]struct {
		accounts []Account
		want     string
	}{
		"a replica that is down besides": {[]Account{dead, heir(), away("c")}, gone},
		"a replica, then the primary": {[]Account{
			lives("a", leads, dies(10), enters(57, fsm.Init), enters(59, fsm.Reviving), enters(60, fsm.Leading), opens),
			away("b"), lives("c", follows, Entry{Time: at(11), NoStore: true}, storeBack),
		}, died + prolonged + "the DCS did not answer until 00:00:58; a and b stayed away until 00:00:57"},
		"all hosts": {[]Account{
			lives("a", leads, dies(10), enters(20, fsm.Init), Entry{Time: at(21), NoStore: true}, storeBack, enters(60, fsm.Leading), opens),
			away("b"), away("c"),
		}, died + prolonged + "the DCS did not answer until 00:00:58; a stayed away until 00:00:20; b and c stayed away until 00:00:57"},
		"both replicas": {[]Account{demoted, away("b"), away("c")}, "b and c became unreachable; then the DCS stopped answering; then " +
			"a: it is demoting" + prolonged + "the DCS did not answer until 00:00:58; b and c stayed away until 00:00:57"},
		"the store's own servers": {[]Account{demoted, lives("b", follows, noStore, storeBack)},
			"the DCS stopped answering; then a: it is demoting" + prolonged + "the DCS did not answer until 00:00:58"},
		"the primary's link": {[]Account{lives("a", leads, noStore, enters(10, fsm.Demoting), enters(11, fsm.Following)), heir()},
			"a could not reach the DCS; then a: it is demoting"},
		"a frozen standby": {[]Account{waiting, lives("b", follows, Entry{Time: at(59), Frozen: 50e9})},
			"b became unreachable; then a had too few synchronous standbys, so commits waited" + prolonged + "b stayed away until 00:00:59"},
		"maintenance mode since before the period": {[]Account{dead, heir(Entry{Time: at(20), Waits: true, Paused: true},
			Entry{Time: at(58), Switch: 7})}, gone + prolonged + "maintenance mode held up the failover until 00:00:58"},
		"maintenance mode that has ended": {[]Account{dead, heir(Entry{Time: at(3), Switch: 6, Paused: true}, Entry{Time: at(4), Switch: 7}),
			lives("c", follows, Entry{Time: at(30), Paused: true})}, gone},
		"a standby that may not lead": {[]Account{dead, heir(Entry{Time: at(20), Waits: true, Why: "it lags"}), away("c")},
			gone + prolonged + "b did not take over (it lags); c stayed away until 00:00:57"},
		"a crash in maintenance mode": {[]Account{lives("a", leads,
			Entry{Time: at(10), What: "it crashed", Down: true, Failure: true, Paused: true},
			enters(11, fsm.Joining), Entry{Time: at(58), Switch: 7}, enters(59, fsm.Reviving), enters(60, fsm.Leading), opens)},
			"a: it crashed" + prolonged + "maintenance mode held up the failover until 00:00:58"},
		"a slow promotion": {[]Account{dead, heir(enters(21, fsm.Promoting))}, gone + prolonged + "the promotion of b took 39s"},
	} {
		if got := Merge(at(0), at(100).UTC(), c.accounts).Outages; len(got) != 1 || got[0].Cause != c.want {
			t.Errorf("%s: want %q\n%#v", name, c.want, got)
		}
	}
}

func TestAMemberWithoutLeaderAndStoreSuspectsAnOutage(t *testing.T) {
	silent := Account{Member: "a", Silent: "no answer"}
	alone := lives("b", enters(1, fsm.Following), Entry{Time: at(10), Stream: &LostStream{}}, Entry{Time: at(12), NoStore: true})
	h := Merge(at(0), at(100), []Account{silent, alone})
	if o := h.Suspected; o == nil || !o.Began.Equal(at(10)) || h.LastOutage() != nil {
		t.Errorf("it may be cut off itself, so nothing is counted: %#v, %v", o, h.Outages)
	}
	streams := lives("c", enters(1, fsm.Following), Entry{Time: at(10), Stream: &LostStream{}})
	streams.Present.Streaming = true
	if o := Merge(at(0), at(100), []Account{silent, alone, streams}).Suspected; o != nil {
		t.Errorf("another member streams: %#v", o)
	}
}

func TestMaintenanceModeIsListedOnlyWhenSomebodySwitchedIt(t *testing.T) {
	sets := func(second int, on bool, revision events.Revision, phase fsm.Phase) step {
		return step{second, events.PauseChanged{Paused: on, Revision: revision}, phase}
	}
	joins := step{2, view(5, "a"), fsm.Following}
	watches := accountIn(t, 64<<20, "a", joins, sets(10, true, 6, fsm.Following), sets(30, false, 7, fsm.Following))
	returns := accountIn(t, 64<<20, "b", joins, sets(11, true, 6, fsm.Following), step{50, events.AgentStarted{}, fsm.Init},
		sets(50, true, 6, fsm.Init), step{51, view(9, "a"), fsm.Following}, sets(52, false, 7, fsm.Following))
	wasCutOff := accountIn(t, 64<<20, "c", joins, step{5, events.DCSUnavailable{}, fsm.Following},
		step{20, events.DCSRestored{}, fsm.Following}, sets(20, true, 6, fsm.Following))
	for want, accounts := range map[string][]Account{
		"10 maintenance mode switched on, 30 maintenance mode switched off": {watches, returns, wasCutOff},
		"11 maintenance mode switched on, 52 finds maintenance mode off":    {returns},
		"20 finds maintenance mode on":                                      {wasCutOff},
	} {
		var got []string
		for _, e := range Merge(at(0), at(100), accounts).Entries {
			if strings.Contains(e.What, "maintenance") {
				got = append(got, e.Time.Format("05 ")+e.What)
			}
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestAChangeThatOnlyABystanderTellsOfIsNotCalledAFailover(t *testing.T) {
	for want, bystander := range map[bool]Account{
		false: lives("c", enters(1, fsm.Following)),
		true:  lives("c", enters(1, fsm.Following), enters(20, fsm.Racing), enters(22, fsm.Following)),
	} {
		h := Merge(at(0), at(100), []Account{{Member: "a", Silent: "down"}, {Member: "b", Silent: "down"}, bystander.seesFree(20, 21, "b")})
		if len(h.Outages) == 0 || (h.LastFailover(false) != nil) != want {
			t.Errorf("with a race %v: %+v", want, h.Outages)
		}
	}
}

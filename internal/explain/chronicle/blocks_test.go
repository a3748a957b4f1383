package chronicle

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/story"
)

// primary is a primary at a position, whose commits wait for one standby. Its standbys are at the other positions.
func primary(position events.LSN, flushed ...events.LSN) events.PostgresState {
	pg := events.PostgresState{Running: true, Ready: true, Position: position, SyncNames: "ANY 1 (a,b,c)", SyncHeld: true}
	for _, at := range flushed {
		pg.Standbys = append(pg.Standbys, events.StandbyState{SyncState: "quorum", Flushed: at, Replayed: at})
	}
	return pg
}

func leads(second int, position events.LSN, flushed ...events.LSN) step {
	return sees(second, primary(position, flushed...))
}

func sees(second int, pg events.PostgresState) step {
	return step{second, events.PostgresObserved{State: pg}, fsm.Leading}
}

// linesOf has a line for each outage.
func linesOf(h History) string {
	var lines []string
	for _, o := range h.Outages {
		line := fmt.Sprintf("%d-%d %s", o.Began.Unix(), o.Ended.Unix(), o)
		if o.AtLeast {
			line += ", at least"
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}

func TestCommitsThatHangAreAnOutage(t *testing.T) {
	asynchronous := events.PostgresState{Running: true, Ready: true}
	local := primary(9)
	local.LocalCommit = true
	for name, c := range map[string]struct {
		steps []step
		want  string
	}{
		"idle":                   {[]step{leads(3, 9, 9), leads(50, 9, 9), leads(90, 9, 9)}, ""},
		"busy, with a lag":       {[]step{leads(3, 9, 5), leads(50, 20, 15), leads(90, 30, 16)}, ""},
		"one of a quorum stands": {[]step{leads(3, 9, 5, 9), leads(50, 20, 5, 20), leads(90, 30, 5, 30)}, ""},
		"local commits":          {[]step{{3, events.PostgresObserved{State: local}, fsm.Leading}, leads(50, 9, 9)}, ""},
		"no standby":             {[]step{leads(3, 9, 9), leads(10, 9), leads(30, 9, 9)}, "10-30 a kept commits waiting"},
		"a frozen standby": {[]step{leads(10, 12, 9), leads(11, 12, 9), leads(19, 12, 9), leads(20, 15, 15)},
			"10-20 a kept commits waiting"},
		"the end is not seen": {[]step{leads(10, 9), {40, events.Tick{}, fsm.Leading}}, "10-40 a kept commits waiting, at least"},
		"the end is an outcome": {[]step{leads(10, 9), {12, events.ActionFinished{Result: events.Result{Postgres: &asynchronous}},
			fsm.Leading}, leads(50, 9, 9)}, "10-12 a kept commits waiting"},
		"a shutdown that is held up": {[]step{sees(10, events.PostgresState{Running: true, Stopping: true}), sees(13, events.PostgresState{})},
			"10-13 a took no sessions"},
		"the same in a new cluster": {[]step{{3, events.PostgresObserved{}, fsm.Bootstrapping},
			sees(10, events.PostgresState{Running: true, Stopping: true}), sees(13, asynchronous)}, "10-13 a took no sessions"},
		"a crash recovery": {[]step{sees(10, events.PostgresState{Running: true, Why: "in recovery mode"}),
			sees(11, events.PostgresState{Running: true}), sees(25, asynchronous)}, "10-25 a took no sessions"},
		"the agent's socket is gone": {[]step{sees(10, events.PostgresState{Running: true, Why: "not listening"}), sees(25, asynchronous)}, ""},
		"the first standby of a cluster": {[]step{{3, events.PostgresObserved{}, fsm.Bootstrapping}, leads(4, 9), leads(60, 9, 9), leads(70, 9),
			leads(75, 9, 9)}, "70-75 a kept commits waiting"},
	} {
		a := accountIn(t, 64<<20, "a", append([]step{{2, view(5, "a"), fsm.Leading}}, c.steps...)...)
		if got := linesOf(Merge(at(0), at(100), []Account{a})); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestAHangAFailoverAndAHangAreOneOutage(t *testing.T) {
	// The journal of a lacks its last quiet seconds.
	a := accountOf(t, "a", step{2, view(5, "a"), fsm.Leading}, leads(3, 9, 9), leads(10, 9), step{12, events.Tick{}, fsm.Leading})
	b := accountOf(t, "b", step{2, view(5, "a"), fsm.Following}, step{28, view(7, "b"), fsm.Promoting}, leads(30, 9),
		step{31, events.OutageMeasured{From: "a", Began: 20e9, Opened: 30e9}, fsm.Leading}, leads(45, 9, 9))
	h := Merge(at(0), at(100), []Account{a, b})
	if got := linesOf(h); got != "10-45 b took over from a" {
		t.Fatal(got)
	}
	f := h.LastFailover(true)
	if f == nil || f.Outage != 35*time.Second || strings.Count(f.Cause, "commits waited") != 2 {
		t.Errorf("%+v", f)
	}
	if to, length := h.LastSuccession(); to != "b" || length != f.Outage {
		t.Errorf("%s, %s", to, length)
	}
}

func TestCommitsThatHangOnAReplacedPrimaryMakeTheOutageALowerBound(t *testing.T) {
	a := accountOf(t, "a", step{2, view(5, "a"), fsm.Leading}, leads(10, 9), step{40, events.PostgresObserved{}, fsm.Demoting})
	b := accountOf(t, "b", step{2, view(5, "a"), fsm.Following}, step{15, view(7, "b"), fsm.Promoting},
		step{16, events.OutageMeasured{From: "a", Began: 10e9, Opened: 16e9}, fsm.Leading})
	if got := linesOf(Merge(at(0), at(100), []Account{a, b})); got != "10-16 b took over from a, at least" {
		t.Error(got)
	}
}

func TestAnOutageThatGoesOnOrBeganEarlier(t *testing.T) {
	looks := []look{lookAt(at(3), fsm.Leading, primary(9, 9)), lookAt(at(10), fsm.Leading, primary(9))}
	hung := Account{Member: "a", Present: &Present{}, Blocks: within(blocksOf(looks, at(100)), at(50), at(100))}
	h := Merge(at(50), at(100), []Account{hung})
	if got := linesOf(h); got != "10-100 a kept commits waiting, at least" || !h.LastOutage().Ongoing {
		t.Error(got)
	}
	unled := Account{Member: "b", Present: &Present{}, Sightings: []Sighting{{Time: at(5)}}, Spans: []Span{{at(5), at(100), fsm.Racing}}}
	if got := linesOf(Merge(at(50), at(100), []Account{unled})); got != "50-100 there was no primary, at least" {
		t.Error(got)
	}
}

func TestAStandbyConfirmsAnOutageOnlyIfItsOwnLinkIsNotTheCause(t *testing.T) {
	v := events.ClusterView{Revision: 5, Leader: events.Leader{Name: "a"}, Members: []events.Member{{Name: "a"}, {Name: "b"}, {Name: "c"}},
		Sync:   events.Sync{Leader: "a", Standbys: []events.NodeName{"b", "c"}, Quorum: 1},
		Config: events.DynamicConfig{Raw: []byte(`{"synchronous_mode":"quorum","synchronous_mode_strict":true}`)}}
	hears := func(second int, member events.NodeName, p events.Pulse) step {
		return step{second, events.PulseChanged{Member: member, Pulse: p}, fsm.Following}
	}
	standby := func(name events.NodeName, steps ...step) Account {
		steps = append([]step{{2, events.ClusterObserved{View: v}, fsm.Following}}, steps...)
		return accountIn(t, 64<<20, name, append(steps, hears(21, "a", events.PulseSilent), hears(40, "a", events.PulseBeats))...)
	}
	leader := func(ev events.Event) Account {
		return accountOf(t, "a", step{2, view(5, "a"), fsm.Leading}, step{40, ev, fsm.Leading})
	}
	const outage = "20-40 a could not be reached"
	for name, c := range map[string]struct {
		accounts []Account
		want     string
	}{
		"cut off":                {[]Account{standby("b", hears(21, "c", events.PulseSilent))}, ""},
		"the other was down":     {[]Account{standby("b", hears(9, "c", events.PulseSilent))}, outage + ", at least"},
		"both miss it":           {[]Account{standby("b"), standby("c")}, outage + ", at least"},
		"its journal goes on":    {[]Account{standby("b"), standby("c"), leader(events.Tick{})}, ""},
		"its journal breaks off": {[]Account{standby("b"), leader(events.AgentStarted{})}, outage},
		"its host was frozen":    {[]Account{standby("b"), leader(events.TimeJumped{By: 20 * time.Second})}, outage},
	} {
		if got := linesOf(Merge(at(0), at(100), c.accounts)); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestAnOutageThatNobodyMeasuredBeginsWhenTheStreamEnded(t *testing.T) {
	streams := events.PostgresObserved{State: events.PostgresState{Streaming: true}}
	for want, next := range map[string]events.Event{"10-40": events.Tick{}, "30-40": streams} {
		b := accountIn(t, 64<<20, "b", step{2, view(5, "a"), fsm.Following}, step{10, events.WalReceiverEnded{}, fsm.Following},
			step{12, next, fsm.Following}, step{30, view(6, ""), fsm.Racing}, step{40, view(7, "c"), fsm.Following})
		if got := linesOf(Merge(at(0), at(100), []Account{b})); got != want+" c took over from a, at least" {
			t.Errorf("%s: %s", want, got)
		}
	}
}

func TestAnOutageThatNobodyMeasuredLastsUntilThePromotionHasEnded(t *testing.T) {
	b := accountOf(t, "b", step{2, view(5, "a"), fsm.Following}, step{10, view(6, ""), fsm.Racing}, step{11, view(7, "b"), fsm.Promoting},
		step{20, events.AgentStarted{}, fsm.Init}, step{21, view(7, "b"), fsm.Promoting}, step{25, events.Tick{}, fsm.Leading})
	if got := linesOf(Merge(at(0), at(100), []Account{b})); got != "10-25 b took over from a, at least" {
		t.Error(got)
	}
}

func TestAPrimaryThatOutlivesItsAgentInMaintenanceModeHasNoOutage(t *testing.T) {
	free := events.ClusterView{Revision: 6, Config: events.DynamicConfig{Raw: []byte(`{"pause":true}`)}}
	steps := []step{{2, view(5, "a"), fsm.Following},
		{3, events.PostgresObserved{State: events.PostgresState{Streaming: true}}, fsm.Following},
		{10, events.ClusterObserved{View: free}, fsm.Following}}
	for want, last := range map[int]events.Event{0: events.Tick{}, 1: events.WalReceiverEnded{}} {
		b := accountIn(t, 64<<20, "b", append(steps[:3:3], step{20, last, fsm.Following}, step{100, events.Tick{}, fsm.Following})...)
		if h := Merge(at(0), at(100), []Account{b}); len(h.Outages) != want {
			t.Errorf("after %T: %s", last, linesOf(h))
		}
	}
	a := accountOf(t, "a", step{2, view(5, "a"), fsm.Leading}, step{30, events.AgentStarted{}, fsm.Init}, step{31, view(7, "a"), fsm.Joining},
		step{31, events.Tick{}, fsm.Leading})
	b := accountOf(t, "b", step{2, view(5, "a"), fsm.Following}, step{10, view(6, ""), fsm.Following}, step{31, view(7, "a"), fsm.Following})
	if got := linesOf(Merge(at(0), at(100), []Account{a, b})); got != "" {
		t.Error(got)
	}
}

func TestTheLastObservationOfAQuietStretchCounts(t *testing.T) {
	before := fsm.State{Phase: fsm.Leading}
	before.Postgres.State = primary(9, 9)
	after := before
	after.Now, after.Postgres.At, after.Postgres.State = 10e9, 9e9, primary(30, 20)
	stretch, err := fsm.Fold(before, after)
	if err != nil {
		t.Fatal(err)
	}
	d := digest{postgres: primary(9, 9)}
	d.observe(story.Chapter{Wall: at(50), Quiet: &stretch, Journaled: &fsm.Derived{To: fsm.Leading}})
	if want := lookAt(at(49), fsm.Leading, primary(30, 20)); len(d.looks) != 1 || d.looks[0] != want {
		t.Errorf("%+v, want %+v", d.looks, want)
	}
}

func TestWhatTheJournalLacksIsNotedAndOutlastsTheAgent(t *testing.T) {
	dir := t.TempDir()
	book := Open(dir)
	observe := func(second int, replayed events.LSN) {
		s := &fsm.State{Phase: fsm.Leading, Now: events.Instant(second * 1e9), Wall: at(second).UnixNano()}
		s.Postgres.At, s.Postgres.State = s.Now, primary(20, 20)
		s.Postgres.State.RemoteApply, s.Postgres.State.Standbys[0].Replayed = true, replayed
		book.Stepped(s)
	}
	for _, o := range [][2]int{{1, 5}, {10, 5}, {11, 9}, {30, 9}, {31, 20}} { // an idle standby reports every ten seconds
		observe(o[0], events.LSN(o[1]))
	}
	book.SetRefusal(ReadOnly)
	observe(40, 20)
	book.SetRefusal("")
	observe(50, 20)

	if err := book.save(); err != nil || len(book.unsaved) == 0 {
		t.Fatalf("a save must be due, and succeed: %v", err)
	}
	for _, b := range []*Book{book, Open(dir)} {
		a := Account{Member: "a", Blocks: b.notedBlocks(at(100))}
		if got := linesOf(Merge(at(0), at(100), []Account{a})); got != "11-31 a kept commits waiting\n40-50 a was read-only, at least" {
			t.Error(got)
		}
	}
}

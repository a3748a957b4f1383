package chronicle

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/story"
)

func TestAFailoverIsToldWithoutTheFormerPrimary(t *testing.T) {
	heir := func(s story.Succession) Account {
		s.From, s.Cause = "a", "it died"
		return Account{Member: "b", Sightings: []Sighting{{at(1), "a", 1, false}, {at(29), "b", 2, false}}, Entries: []Entry{
			{Time: at(29), Phase: fsm.Promoting, Succession: &s},
			{Time: at(31), Outage: &events.OutageMeasured{From: "a", Began: 10e9, Opened: 30e9, Written: 31e9}},
		}}
	}
	left := func(trigger fsm.Trigger) Account {
		return Account{Member: "a", Present: &Present{Phase: fsm.Following},
			Entries: []Entry{{Time: at(11), Phase: fsm.Demoting, Trigger: trigger, Why: "its own reason"}}}
	}
	rewound := func(commits int) Account {
		return Account{Member: "a", Silent: "it is down again",
			Entries: []Entry{{Time: at(50), GivenUp: &events.GivenUp{End: 99, Commits: events.LostCommits{Known: true, Count: commits}}}}}
	}
	// The comparison is one of the new copy, at a later start.
	newDisk := Account{Member: "a", Present: &Present{Phase: fsm.Following}, Silent: "it is down again", Entries: []Entry{
		{Time: at(50), Phase: fsm.Cloning}, {Time: at(55), Phase: fsm.Starting}, {Time: at(70), Verdict: events.VerdictFollow},
	}}
	handover := heir(story.Succession{Planned: true, Commits: story.CommitsComplete})
	for want, accounts := range map[string][]Account{
		"it died|no acknowledged commit was lost|Bring a back. It":  {heir(story.Succession{Commits: story.CommitsAcknowledged})},
		"it died|b has the commits up to 00:00:10.000|don't delete": {heir(story.Succession{Commits: story.CommitsAsynchronous})},
		"a: its own reason|nothing: the successor|a has rejoined":   {handover, left(fsm.PrimaryStalled)},
		"it died|no committed transaction|Bring a back. It":         {heir(story.Succession{}), rewound(0)},
		"it died|a lost 3 commits|Review what a discarded":          {heir(story.Succession{}), rewound(3)},
		"it died|the data of a was replaced|Check that b has":       {heir(story.Succession{Commits: story.CommitsAsynchronous}), newDisk},
		"it died|no acknowledged commit was lost|a has rejoined":    {heir(story.Succession{Commits: story.CommitsAcknowledged}), newDisk},
		"it died|not known yet|copy the data directory of a":        {heir(story.Succession{Commits: story.CommitsAsynchronous, Patroni: true})},
		"": {handover, left(fsm.SwitchoverAccepted)},
	} {
		f := Merge(at(0), at(100).UTC(), accounts).LastFailover(true)
		if (f == nil) != (want == "") {
			t.Fatalf("%s: %+v", want, f)
		}
		if parts := strings.Split(want, "|"); f != nil &&
			(f.Cause != parts[0] || !strings.Contains(f.Loss, parts[1]) || !strings.Contains(f.Do, parts[2])) {
			t.Errorf("%s: %+v", want, f)
		}
	}
	back := Account{Member: "a", Entries: []Entry{
		{Time: at(60), Phase: fsm.Promoting, Succession: &story.Succession{From: "b", Planned: true}},
		{Time: at(61), Outage: &events.OutageMeasured{From: "b", Began: 59e9, Opened: 61e9}},
	}, Sightings: []Sighting{{at(60), "a", 3, false}}}
	if h := Merge(at(0), at(100), []Account{heir(story.Succession{}), back}); h.LastFailover(true) != nil || h.LastFailover(false) == nil {
		t.Errorf("after a switchover the failover is history: %+v", h.Outages)
	}
}

func TestNothingIsSaidToBeLostWithoutProof(t *testing.T) {
	follows := func(c *Compared) []Entry { return []Entry{{Time: at(50), Verdict: events.VerdictFollow, Compared: c}} }
	rewinds := func(id events.DataID, commits int, local bool) []Entry {
		g := &events.GivenUp{End: 99, Commits: events.LostCommits{Known: true, Count: commits}, LocalCommit: local}
		return []Entry{{Time: at(50), Verdict: events.VerdictRewind, Compared: &Compared{ID: id}}, {Time: at(51), GivenUp: g},
			{Time: at(52), Verdict: events.VerdictFollow, Compared: &Compared{}}}
	}
	const replaced, unless = "^not known: the data of a was replaced", "^nothing.*, unless its data was replaced"
	async, sync := story.Succession{Data: "A"}, story.Succession{Data: "A", Commits: story.CommitsAcknowledged}
	for name, c := range map[string]struct {
		story.Succession
		entries []Entry
		want    string
	}{
		"its own data":             {async, follows(&Compared{ID: "A"}), "^nothing: the successor has all that a had$"},
		"a copy made by hand":      {async, follows(&Compared{}), replaced},
		"a snapshot":               {async, follows(&Compared{ID: "A", Behind: true}), replaced},
		"a copy that is rewound":   {async, rewinds("B", 0, false), replaced},
		"its own data is rewound":  {async, rewinds("A", 3, false), "^a lost 3 commits"},
		"an older release returns": {async, follows(nil), unless},
		"Patroni was the primary":  {story.Succession{}, follows(&Compared{ID: "A"}), unless},
		"a handover":               {story.Succession{Commits: story.CommitsComplete}, follows(nil), "^nothing.* had$"},
		"commits waited":           {sync, rewinds("A", 3, false), "^no acknowledged commit was lost, except"},
		"they had just ceased to":  {sync, rewinds("A", 3, true), "^a lost 3 commits"},
	} {
		c.From = "a"
		heir := Account{Member: "b", Sightings: []Sighting{{at(1), "a", 1, false}, {at(29), "b", 2, false}}, Entries: []Entry{
			{Time: at(29), Phase: fsm.Promoting, Succession: &c.Succession, Synchronous: c.Commits == story.CommitsAcknowledged},
			{Time: at(31), Outage: &events.OutageMeasured{From: "a", Began: 10e9, Opened: 30e9, Written: 31e9}},
		}}
		f := Merge(at(0), at(100), []Account{heir, {Member: "a", Entries: c.entries}}).LastFailover(true)
		if f == nil || !regexp.MustCompile(c.want).MatchString(f.Loss) {
			t.Errorf("%s: %+v", name, f)
		}
	}
}

func TestFailingHealthChecksAreAnOutageOfThePrimaryOnly(t *testing.T) {
	for phase, want := range map[fsm.Phase]int{fsm.Leading: 1, fsm.Following: 0} {
		a := accountOf(t, "a", step{2, view(5, "a"), phase}, step{20, events.StallChanged{Hangs: "no answer"}, phase},
			step{22, events.StallChanged{Cause: events.StallSessions, Hangs: "no answer"}, phase}, step{26, events.StallChanged{}, phase})
		got := Merge(at(0), at(100), []Account{a}).Outages
		if len(got) != want || want == 1 && (got[0].Length() != 6*time.Second || got[0].String() != "a failed its health checks") {
			t.Errorf("%s: %#v", phase, got)
		}
	}
}

package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func trioUnreadControl(s *State) {
	s.Postgres.State.Data = events.DataDir{Content: events.DataBroken, Problem: "pg_controldata: cannot allocate memory"}
}

// Each finding leads to its act, and no longer does when one of its inputs is unknown.
func TestNoDataIsDiscardedWithAnUnknownInput(t *testing.T) {
	rewindsFailed := func(s *State) { trioVerdict(events.VerdictRewind)(s); s.Rejoin.Rewinds = maxRewinds }
	for name, c := range map[string]struct {
		finding func(*State)
		rule    string
		cause   events.ReplaceCause
	}{
		"diverged":              {trioVerdict(events.VerdictRewind), "rewind", ""},
		"can't be rewound":      {trioVerdict(events.VerdictClone), "clone", events.ReplaceDiverged},
		"its rewinds failed":    {rewindsFailed, "clone", events.ReplaceDiverged},
		"its WAL is gone":       {func(s *State) { s.Rejoin.walRemoved() }, "clone", events.ReplaceWALRemoved},
		"rewound, and no start": {func(s *State) { s.Rejoin.Rewound, s.Rejoin.Starts = true, maxStarts+1 }, "clone", events.ReplaceRewound},
	} {
		t.Run(name, func(t *testing.T) {
			found := trioWith(trioRejoining, trioStopped, c.finding)
			if s := found(); !trioApplies(c.rule)(s) || c.rule == "clone" && s.replaceCause() != c.cause {
				t.Fatalf("with all inputs known, there is no %s for the cause %q", c.rule, c.cause)
			}
			readsControl := found().verdict() != events.VerdictClone // an interrupted pg_rewind may have destroyed the file
			trioCases[bool]{
				"the settings":             {func(s *State) { s.Settings.UsePgRewind, s.Settings.RemoveDataDir = false, false }, false},
				"the control file":         {trioUnreadControl, !readsControl},
				"the leader":               {func(s *State) { s.Store.View.Leader.Name = "" }, false},
				"this leader's history":    {func(s *State) { s.Store.LeaderSince++ }, false},
				"the data after a restart": {func(s *State) { s.Rejoin.agentRestarted() }, false},
				"the second check":         {trioOutcome(Clone{}, events.Unavailable, events.Result{}), false},
			}.check(t, found, func(s *State) bool { return trioApplies("rewind")(s) || trioApplies("clone")(s) })
		})
	}
}

func TestAStandbyIsNotStoppedForACopyThatCannotBeMade(t *testing.T) {
	found := func(d events.Divergence) func(*State) {
		return func(s *State) {
			if _, would := s.WouldReplace(d); !would {
				t.Errorf("the copy would not be checked after %+v", d)
			}
			trioOutcome(Judge{}, events.Done, events.Result{Divergence: &d})(s)
			s.Rejoin.countStall()
		}
	}
	trioCases[bool]{
		"diverged":                         {found(events.Divergence{Verdict: events.VerdictClone}), true},
		"diverged, and no room":            {found(events.Divergence{Verdict: events.VerdictClone, NoCopy: "no room"}), false},
		"too old":                          {found(events.Divergence{Verdict: events.VerdictFollow, Gone: true}), true},
		"too old, and the archive is down": {found(events.Divergence{Verdict: events.VerdictFollow, Gone: true, NoCopy: "down"}), false},
		"it has reached the next timeline since": {func(s *State) {
			found(events.Divergence{Verdict: events.VerdictClone})(s)
			was := s.Postgres.State
			s.Postgres.State.Timeline++
			s.Postgres.State.Replayed++
			s.noteReplay(was)
		}, false},
	}.check(t, trioWith(trioRejoining, func(s *State) { s.Rejoin.Stalls = maxStalls }), trioApplies("stop-to-clone"))
}

func TestAnUnfinishedReinitSparesDataThatWasPutThereSince(t *testing.T) {
	type step = func(*RejoinWork)
	sees := func(content string, id events.DataID) step {
		return func(r *RejoinWork) { r.seeData(events.DataDir{Content: content, ID: id}) }
	}
	same, backup, emptied := sees(events.DataCluster, "d"), sees(events.DataCluster, ""), sees(events.DataEmpty, "")
	restart := (*RejoinWork).agentRestarted
	for name, c := range map[string]struct {
		steps []step
		holds bool
	}{
		"the same data after a restart":      {[]step{restart, same}, true},
		"no data after a restart":            {[]step{restart, emptied}, true},
		"the data has become unreadable":     {[]step{sees(events.DataBroken, "")}, true},
		"a backup after a restart":           {[]step{restart, backup}, false},
		"other data after a restart":         {[]step{restart, sees(events.DataCluster, "e")}, false},
		"a backup between two attempts":      {[]step{emptied, backup}, false},
		"a snapshot of the data is put back": {[]step{emptied, same}, false},
	} {
		var r RejoinWork
		r.askReinit(false, "d")
		for _, do := range c.steps {
			do(&r)
		}
		if r.Reinit != c.holds {
			t.Errorf("%s: the request holds: %t", name, r.Reinit)
		}
	}
}

// A new copy may not stream at first. It must then be compared itself, and not be stopped for what was found in the former data.
func TestAVerdictEndsWithTheDataThatItWasAbout(t *testing.T) {
	found := events.Result{Divergence: &events.Divergence{Verdict: events.VerdictClone}}
	s := trioWith(trioRejoining, trioOutcome(Judge{}, events.Done, found))()
	if s.verdict() != events.VerdictClone {
		t.Fatalf("the comparison doesn't count: %+v", s.Rejoin)
	}
	trioOutcome(Clone{}, events.Done, events.Result{})(s)
	if s.verdict() != "" {
		t.Errorf("the new copy has the verdict %q", s.verdict())
	}
}

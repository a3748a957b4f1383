package failsafe

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

const (
	at  = events.Instant(time.Hour)
	ttl = 30 * time.Second
)

func members(names string) (out []events.FailsafeMember) {
	for _, n := range names {
		out = append(out, events.FailsafeMember{Name: events.NodeName(n), APIURL: "http://" + string(n)})
	}
	return out
}

func names(list []events.FailsafeMember) string {
	var out strings.Builder
	for _, m := range list {
		out.WriteString(string(m.Name))
	}
	return out.String()
}

// leader is a, which has led since revision 7. Version 8 of the failsafe key names it, b and c.
func leader() (*Work, Situation) {
	v := &events.ClusterView{Revision: 9, Failsafe: events.Failsafe{Version: 8, Members: members("abc")}}
	for _, m := range v.Failsafe.Members {
		v.Members = append(v.Members, events.Member{Name: m.Name, APIURL: m.APIURL})
	}
	return &Work{From: 7}, Situation{Self: "a", Now: at, View: v, Settings: &events.Settings{TTL: ttl, Failsafe: true, APIURL: "http://a"}}
}

func TestWhoIsAskedForAPromise(t *testing.T) {
	const unknown = "?"
	for name, c := range map[string]struct {
		change func(*Work, Situation)
		want   string
	}{
		"the others in the key":             {func(*Work, Situation) {}, "bc"},
		"also one that is being added":      {func(f *Work, _ Situation) { f.Writes(members("abd"), 8) }, "bcd"},
		"nobody, if the leader is alone":    {func(_ *Work, s Situation) { s.View.Failsafe.Members = members("a") }, ""},
		"the view is a former leader's":     {func(_ *Work, s Situation) { s.View.Revision = 6 }, unknown},
		"the key may be deleted any moment": {func(f *Work, _ Situation) { f.Writes(nil, 8) }, unknown},
		"there is no key":                   {func(_ *Work, s Situation) { s.View.Failsafe = events.Failsafe{} }, unknown},
		"the key lacks the leader":          {func(_ *Work, s Situation) { s.View.Failsafe.Members = members("bc") }, unknown},
	} {
		f, s := leader()
		c.change(f, s)
		asked, known := f.Begin(s)
		if known != (c.want != unknown) || known != (f.Why == "") || known && names(asked) != c.want {
			t.Errorf("%s: it asks %q (%s)", name, names(asked), f.Why)
		}
	}
}

// A capital letter is a refusal.
func TestARoundNeedsEveryPromise(t *testing.T) {
	id := events.ActionID{Seq: 5}
	for answers, why := range map[string]string{
		"bc": "", "cb": "", "": "b, c did not answer", "bb": "c did not answer", "bd": "c did not answer", "bC": "c does not accept: no",
	} {
		f, s := leader()
		f.Begin(s)
		f.Round.ID = id
		for _, letter := range answers {
			from := strings.ToLower(string(letter))
			if f.Answer(events.FailsafeAnswered{ID: id, Member: events.NodeName(from), Accepted: from == string(letter), Why: "no"}) {
				f.Accept(at.Add(time.Second))
			}
		}
		f.EndRound(id)
		if f.Why != why || f.Carries(at, ttl) != (why == "") || why == "" && f.Until != at.Add(events.Belief(ttl)) {
			t.Errorf("%q: %+v", answers, f)
		}
	}
}

func TestAMemberWhoseKeyIsGoneStaysInTheFailsafeKeyForATTL(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Work, Situation)
		want   string
		since  events.Instant
	}{
		"it has just gone":  {func(*Work, Situation) {}, "abc", at},
		"almost a ttl ago":  {func(f *Work, _ Situation) { f.GoneSince = at.Add(1 - ttl) }, "abc", at.Add(1 - ttl)},
		"a ttl ago":         {func(f *Work, _ Situation) { f.GoneSince = at.Add(-ttl) }, "ab", at.Add(-ttl)},
		"it was dropped":    {func(f *Work, s Situation) { f.GoneSince, s.View.Failsafe.Members = at, members("ab") }, "ab", 0},
		"with the mode off": {func(_ *Work, s Situation) { s.Settings.Failsafe = false }, "", 0},
	} {
		f, s := leader()
		s.View.Members = s.View.Members[:2]
		c.change(f, s)
		want, write := f.NextKey(s, false)
		if names(want) != c.want || f.GoneSince != c.since || write == (c.want == names(s.View.Failsafe.Members)) {
			t.Errorf("%s: the key is to name %q, is written: %v, and the wait began at %d", name, names(want), write, f.GoneSince)
		}
	}
}

func TestWhichPromisesBindAfterARestart(t *testing.T) {
	const then, now, until = events.Instant(10), events.Instant(20), events.Instant(30)
	for name, c := range map[string]struct {
		sameBoot, wasUnproven bool
		until, unprovenSince  events.Instant
	}{
		"of the agent":                      {true, false, until, 0},
		"of the host":                       {false, false, 0, now},
		"of the agent, soon after the host": {true, true, until, then},
	} {
		old := Work{Started: then, Unproven: c.wasUnproven, Promise: Promise{To: "a", Until: until, TTL: ttl}}
		f := old.Begun(now, c.sameBoot, true)
		if f.Promise.Until != c.until || f.Unproven != (c.unprovenSince != 0) || f.Unproven && f.Started != c.unprovenSince {
			t.Errorf("%s: %+v", name, f)
		}
	}
}

func TestALaterRoundShortensNoPromise(t *testing.T) {
	f := Work{Since: at, Until: at.Add(ttl), Why: "b did not answer", Round: Round{Sent: at + 1, TTL: ttl / 2}}
	f.Accept(at + 2)
	if f.Since != at || f.Until != at.Add(ttl) || f.Why != "" {
		t.Errorf("%+v", f)
	}
}

func TestANewLeadershipInheritsNoRound(t *testing.T) {
	old := events.ActionID{Seq: 1}
	f := Work{Since: at, Until: at, GoneSince: at, Why: "b did not answer", Round: Round{ID: old}}
	f.Reset(12)
	if !reflect.DeepEqual(f, Work{From: 12}) {
		t.Errorf("%+v", f)
	}
	f.Round.ID = events.ActionID{Seq: 2}
	f.EndRound(old)
	if f.Round.ID.Zero() {
		t.Error("the end of the old round has ended the new one")
	}
}

func TestARestartEndsNoWait(t *testing.T) {
	for sameBoot, landing := range map[bool]events.Instant{true: at + 5, false: 0} {
		f := Work{Landing: at + 5}.Begun(at, sameBoot, true)
		if f.Landing != landing || f.OffSince != at {
			t.Errorf("in the same boot (%t): %+v", sameBoot, f)
		}
		f.TurnedOff(at + 1)
		if f.OffSince != at+1 {
			t.Error("the wait does not begin again when the mode is turned off")
		}
	}
}

func TestWritesStayInDoubtUntilTheKeyHasAnotherVersion(t *testing.T) {
	f, s := leader()
	f.Writes(members("abd"), 8)
	other := *f
	f.Writes(members("ae"), 8)
	other.Writes(members("x"), 8) // states share no memory
	f.Writes(nil, 8)
	f.NextKey(s, false)
	if names(f.Doubt) != "abde" || !f.Deleted {
		t.Errorf("under the same version: %+v", f)
	}
	s.View.Failsafe.Version++
	f.NextKey(s, false)
	if !reflect.DeepEqual(*f, Work{From: 7}) {
		t.Errorf("under another version: %+v", f)
	}
}

func TestAnotherLeaderDoesNotRewriteTheSameMembers(t *testing.T) {
	f, s := leader()
	s.Self, s.Settings.APIURL = "c", "http://c"
	if want, write := f.NextKey(s, false); write {
		t.Errorf("it writes %s", names(want))
	}
}

func TestADeposedLeaderLeavesTheKeyWithItsMemberKey(t *testing.T) {
	f, s := leader()
	f.TookOver("b", s.Now+1)
	s.View.Members = nil
	if want, write := f.NextKey(s, false); !write || len(want) != 2 || want[1].Name != "c" {
		t.Errorf("the key is to name %s; written: %t", names(want), write)
	}
	for _, sameBoot := range []bool{false, true} {
		if next := f.Begun(s.Now, sameBoot, true); next.JustDeposed("b", s.Now) != sameBoot || next.JustDeposed("b", s.Now+1) {
			t.Errorf("same boot: %t, and the next run has %+v", sameBoot, next)
		}
	}
}

package api

import (
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/succession"
)

func TestACandidateIsCheckedByItsStatus(t *testing.T) {
	const position = `"state": "running", "xlog": {"replayed_location": 1}`
	for _, c := range []struct {
		answer  string
		planned bool
		want    string
	}{
		{`{` + position + `}`, true, ""},
		{`{"state": "running", "wal": {"replayed_location": 1}}`, true, ""},
		{`{"state": "stopped"}`, true, succession.Answer{}.Flaw()},
		{`{` + position + `, "tags": {"nofailover": "on"}}`, true, succession.Answer{HasPosition: true, NoFailover: true}.Flaw()},
		{`{` + position + `, "watchdog_failed": 1}`, true, succession.Answer{HasPosition: true, WatchdogFailed: true}.Flaw()},
		{`{` + position + `, "regent": {"login_fails": "no"}}`, true, "has an agent that can't log in: no"},
		{`{` + position + `, "regent": {"login_fails": "no"}}`, false, ""},
		{`<html>`, true, "gives an answer that can't be read"},
		{"", true, "does not answer at http://h1/patroni"},
	} {
		w := newWorld(t)
		if c.answer != "" {
			w.peers["h1"] = c.answer
		}
		if got := w.build().flaw(t.Context(), events.Member{Name: "pg01", APIURL: "http://h1/patroni"}, c.planned); got != c.want {
			t.Errorf("%s: got %q, want %q", c.answer, got, c.want)
		}
	}
}

func TestTheStatusShowsARetryWhateverItsReasonSays(t *testing.T) {
	for _, c := range []struct {
		rule, failed string
		want         bool
	}{
		{"rejoining/pause-after-failure", "", true}, {"relaying/reinitialize", "no space", true}, {"relaying/reinitialize", "", false},
	} {
		w := newWorld(t)
		w.agent.state.Last.Reason, w.agent.state.Relay.Failed = fsm.Reason{Rule: c.rule, Text: "other words"}, c.failed
		if st, err := w.build().statusOf(t.Context(), events.Member{Name: w.opt.Name}); err != nil || st.Regent.Retrying != c.want {
			t.Errorf("%+v: %+v, %v", c, st.Regent, err)
		}
	}
}

func TestTheStatusShowsAReinitializationThatHasNotBegun(t *testing.T) {
	for _, due := range []bool{false, true} {
		w := newWorld(t)
		w.agent.state.Rejoin.Reinit = due
		if st, err := w.build().statusOf(t.Context(), events.Member{Name: w.opt.Name}); err != nil || st.Regent.ReinitDue != due {
			t.Errorf("%t: %+v, %v", due, st.Regent, err)
		}
	}
}

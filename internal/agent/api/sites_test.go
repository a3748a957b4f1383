package api

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pgregent/regent/fsm"
)

func memberIn(name, site string) string {
	return fmt.Sprintf(`members/%[1]s {"api_url":"http://%[1]s:8008/patroni","state":"running","site":%q}`, name, site)
}

// twoSites has the leader pg00 and pg01 in east, and pg02 in west.
func twoSites(t *testing.T, test func(w *world)) {
	bubble(t, func(w *world) {
		w.put(memberIn("pg00", "east"), memberIn("pg01", "east"), memberIn("pg02", "west"))
		w.ask = w.writes
		test(w)
	})
}

func TestASwitchoverToASiteSaysWhereItEnded(t *testing.T) {
	const toWest = `{"leader":"pg00","site":"west"}`
	for _, c := range []struct{ body, key, next, text string }{
		{toWest, toWest, "pg02", `Successfully switched over to "pg02"`},
		{toWest, toWest, "pg01", `Switched over to "pg01" instead of a member of site "west"`},
		{`{"leader":"pg00","site":"east"}`, `{"leader":"pg00","site":"east"}`, "pg01", `Successfully switched over to "pg01"`},
		{`{"leader":"pg00","site":"West"}`, `{"leader":"pg00","site":"West"}`, "pg02", `Successfully switched over to "pg02"`},
		{`{"leader":"pg00","site":null}`, `{"leader":"pg00"}`, "pg02", `Successfully switched over to "pg02"`},
		{`{"leader":"pg00","candidate":"pg01","site":"west"}`, `{"leader":"pg00","member":"pg01"}`,
			"pg01", `Successfully switched over to "pg01"`},
		{`{"leader":"pg00","member":"pg01","site":7}`, `{"leader":"pg00","member":"pg01"}`, "pg01", `Successfully switched over to "pg01"`},
	} {
		twoSites(t, func(w *world) {
			answer := make(chan *reply, 1)
			go func() { answer <- w.do(w.t.Context(), "POST", "/switchover", c.body) }()
			synctest.Wait()
			if got := w.stored("failover"); got != c.key {
				w.t.Errorf("%s was stored as %s", c.body, got)
			}
			w.put("leader " + c.next)
			wantReply(w.t, <-answer, 200, c.text)
		})
	}
}

func TestAClusterWithoutSitesIgnoresTheSiteOfASwitchover(t *testing.T) {
	for _, site := range []string{`"west"`, `7`} {
		twoSites(t, func(w *world) {
			w.put(memberIn("pg00", ""), memberIn("pg01", ""), memberIn("pg02", ""))
			answer := make(chan *reply, 1)
			go func() { answer <- w.do(w.t.Context(), "POST", "/switchover", `{"leader":"pg00","site":`+site+"}") }()
			synctest.Wait()
			if got := w.stored("failover"); got != `{"leader":"pg00"}` {
				w.t.Errorf("stored as %s", got)
			}
			w.put("leader pg01")
			wantReply(w.t, <-answer, 200, `Successfully switched over to "pg01"`)
		})
	}
}

func TestASwitchoverToASiteThatCannotWorkIsNotWritten(t *testing.T) {
	const (
		toWest   = `{"leader":"pg00","site":"west"}`
		later    = `{"leader":"pg00","site":"west","scheduled_at":"2030-01-01T00:00:00+00:00"}`
		siteless = "switchover to a site is not possible: leader does not have a site"
		remedy   = "set site in the file of pg00, or name a candidate"
	)
	for name, c := range map[string]struct {
		store     []string
		body      string
		code      int
		text, why string
	}{
		"unknown site": {nil, `{"leader":"pg00","site":"wets"}`,
			412, `switchover is not possible: site "wets" does not have members except leader`, "the sites are east, west"},
		"asynchronous site": {[]string{`config {"synchronous_mode":true}`, `sync {"leader":"pg00","sync_standby":"pg01"}`}, toWest,
			412, `switchover is not possible: can not find sync_standby in site "west"`,
			"commits wait for pg01; give the candidate the highest sync_priority"},
		"only another site answers": {[]string{memberIn("pg02", "east"), memberIn("pg03", "west")}, toWest,
			412, "switchover is not possible: no good candidates have been found", "pg03 does not answer at http://pg03:8008/patroni"},
		"leader without a site":    {[]string{memberIn("pg00", "")}, toWest, 412, siteless, remedy},
		"leader without a key":     {[]string{"members/pg00 (delete)"}, toWest, 412, siteless, remedy},
		"scheduled without a site": {[]string{memberIn("pg00", "")}, later, 412, siteless, remedy},
		"scheduled for a former leader": {[]string{memberIn("pg01", ""), "leader pg01"}, later,
			412, "leader name does not match", "pg01 leads"},
		"paused": {[]string{`config {"pause":true}`}, toWest, 400, "Switchover is possible only to a specific candidate in a paused state", ""},
		"number": {nil, `{"leader":"pg00","site":1}`,
			400, "leader, candidate, member, site and scheduled_at must be strings, and drop_slots true or false", ""},
	} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, func(w *world) {
				w.put(c.store...)
				out := w.do(w.t.Context(), "POST", "/switchover", c.body)
				wantReply(w.t, out, c.code, c.text)
				if c.why != "" && !slices.Contains(out.headers, [2]string{"Regent-Reason", c.why}) {
					w.t.Errorf("the headers are %q, want the reason %q", out.headers, c.why)
				}
				if got := w.stored("failover"); got != "(none)" {
					w.t.Errorf("the request was written: %s", got)
				}
			})
		})
	}
}

func TestSitesAreShownOnlyWhereTheyAreSet(t *testing.T) {
	shows := func(w *world, path, text string, want bool) {
		w.t.Helper()
		if body := string(w.do(w.t.Context(), "GET", path, "").body); strings.Contains(body, text) != want {
			w.t.Errorf("%s has %s: want %v in %s", path, text, want, body)
		}
	}
	bubble(t, func(w *world) {
		shows(w, "/cluster", `"site"`, false)
		shows(w, "/patroni", `"site"`, false)
	})
	twoSites(t, func(w *world) {
		w.agent.change(func(s *fsm.State) { s.Settings.Site = "east" })
		shows(w, "/patroni", `"site": "east"`, true)
		shows(w, "/cluster", `"api_url": "http://pg02:8008/patroni", "site": "west"`, true)
		out := w.do(w.t.Context(), "POST", "/switchover", `{"leader":"pg00","site":"west","scheduled_at":"2030-01-01T00:00:00+00:00"}`)
		wantReply(w.t, out, 202, "Switchover scheduled")
		shows(w, "/cluster",
			`"scheduled_switchover": {"at": "2030-01-01T00:00:00+00:00", "from": "pg00", "to": "site west", "site": "west"}`, true)
	})
}

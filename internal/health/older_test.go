package health

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/fsm"
)

// assessAnswer assesses a cluster in which b answers GET /report with these fields.
func assessAnswer(t *testing.T, leaderless bool, fields string) []Problem {
	t.Helper()
	w := newTrio()
	if leaderless {
		w.View.Leader.Name, w.a.Phase, w.a.Primary, w.a.Leads = "", fsm.Init, false, false
	}
	answer := `{"member": "b", ` + fields + `}`
	var err error
	if *w.b, err = ReadReport(w.b.Key, []byte(answer)); err != nil {
		t.Fatal(err)
	}
	return Assess(*w.Cluster).Problems
}

func TestReportsOfOlderReleasesAreUnderstoodByTheirText(t *testing.T) {
	const standby = `"phase": "following", "answers": true, `
	for _, c := range []struct {
		leaderless   bool
		fields       string
		title, cause string
	}{
		{false, `"phase": "rejoining", "doing": "b is rejoining as a replica; a leads."`, "b is rejoining as a replica.", ""},
		{false, `"phase": "racing", "doing": "b is racing; nobody leads."`, "b is racing.", ""},
		{false, `"phase": "rejoining", "doing": "b waits; it is slow."`, "b waits; it is slow.", ""},
		{false, standby + `"trouble": {"code": "not-streaming", "cause": "streaming from a (h:5432)"}`, "b doesn't stream.", ""},
		{false, standby + `"trouble": {"code": "not-streaming", "cause": "not streaming"}`, "b doesn't stream.", "not streaming"},
		{true, `"trouble": {"code": "store-unreachable", "cause": "a new store needs all its members (c)"}`,
			"The embedded store waits for its members.", "a new store needs all its members (c)"},
	} {
		got := assessAnswer(t, c.leaderless, c.fields)
		if !slices.ContainsFunc(got, func(p Problem) bool { return p.Title == c.title && p.Cause == c.cause }) {
			text, _ := json.Marshal(got)
			t.Errorf("%s:\nwant %q, %q in %s", c.fields, c.title, c.cause, text)
		}
	}
}

func TestRewordingAReportChangesNoOutcome(t *testing.T) {
	const standby = `"phase": "following", "answers": true, "activity": "Other words.", `
	for _, c := range []struct {
		leaderless   bool
		fields       string
		title, cause string
	}{
		{false, `"phase": "rejoining", "doing": "b comes back, under a.", "activity": "b comes back."`, "b comes back.", ""},
		{false, standby + `"trouble": {"code": "not-streaming", "kind": "just-stopped", "cause": "gets WAL"}`, "b doesn't stream.", ""},
		{false, standby + `"trouble": {"code": "not-streaming", "cause": "streaming from a ended"}`, "b doesn't stream.",
			"streaming from a ended"},
		{true, `"activity": "Other words.", "trouble": {"code": "store-unreachable", "kind": "awaits-founders", "cause": "c is missing"}`,
			"The embedded store waits for its members.", "c is missing"},
	} {
		got := assessAnswer(t, c.leaderless, c.fields)
		if !slices.ContainsFunc(got, func(p Problem) bool { return p.Title == c.title && p.Cause == c.cause }) {
			t.Errorf("%s:\nwant %q, %q in %+v", c.fields, c.title, c.cause, got)
		}
	}
}

func TestProblemsOfOlderReleasesGetTheirSubjectsFromTheirTitles(t *testing.T) {
	ends := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	certificate, _ := Certificate{Subject: "CN=a on b", Authority: true, NotAfter: ends}.Problem("a", ends.Add(time.Hour))
	for _, c := range []struct {
		sent Problem
		want string
	}{
		{Problem{Code: SlotUnread, Title: "Nobody reads the slot cdc."}, "cdc"},
		{Problem{Code: SlotRetainsWAL, Title: "The slot cdc on a retains 5.0 GB of WAL."}, "cdc"},
		{Problem{Code: StoreDegraded, Title: "The store's server e1 at h:2380 doesn't work."}, "e1"},
		{Problem{Code: CertificateExpired, Title: `The certificate authority "CN=a on b" on a expired at 2030-01-02T03:04:05Z.`},
			certificate.Subject},
		{Problem{Code: SlotUnread, Subject: "cdc", Title: "Nobody reads the slot anymore."}, "cdc"},
		{Problem{Code: NoPrimary, Title: "Nobody leads."}, ""},
	} {
		answer, _ := json.Marshal(Assessment{Problems: []Problem{c.sent}})
		if got, err := ReadAssessment(answer); err != nil || got.Problems[0].Subject != c.want {
			t.Errorf("want %q: %+v, %v", c.want, got.Problems, err)
		}
	}
}

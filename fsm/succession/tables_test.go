package succession

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

const (
	now = events.Instant(time.Hour)
	ttl = 10 * time.Second
)

func key(n events.NodeName) events.Member {
	return events.Member{
		Name: n, APIURL: "http://" + string(n), ConnURL: "postgres://" + string(n) + ":5432/postgres", Regent: "test", State: "running",
	}
}

// situation is that of the standby b at position 100, in an asynchronous cluster with c. The leader a is gone.
func situation() Situation {
	return Situation{
		Self: "b", Now: now, Position: 100, Settings: &events.Settings{TTL: ttl, MaximumLagOnFailover: 1000},
		View: &events.ClusterView{
			Members: []events.Member{key("b"), key("c")}, Initialize: events.Initialize{Version: 1, SystemID: "7000000000000000001"},
		},
		Postgres: &events.PostgresState{Ready: true, Timeline: 1},
	}
}

// synchronous turns synchronous mode on, with these standbys in a's sync key.
func (s *Situation) synchronous(standbys ...events.NodeName) {
	s.Sync, s.Settings.Sync, s.View.Sync = true, true, events.Sync{Version: 9, Leader: "a", Standbys: standbys}
}

func (s *Situation) failover(to events.NodeName) { s.Request = events.FailoverRequest{Candidate: to} }

func (s *Situation) switchover(from, to events.NodeName) {
	s.Request = events.FailoverRequest{Leader: from, Candidate: to}
}

// rowCase makes a row apply. want is a part of its reason.
type rowCase[Change any] struct {
	row    string
	change Change
	want   string
}

// checkRows fails unless there is one case for each row, in the table's order.
func checkRows[Check, Change any](t *testing.T, table []row[Check], cases []rowCase[Change]) {
	t.Helper()
	if !slices.EqualFunc(table, cases, func(r row[Check], c rowCase[Change]) bool { return r.name == c.row }) {
		t.Errorf("the cases are not those of the table's %d rows, in their order", len(table))
	}
}

// says reports whether the reason has the wanted part, or is empty as wanted.
func says(why, want string) bool { return strings.Contains(why, want) && (why == "") == (want == "") }

func checkRules[Check any](t *testing.T, page string, table []row[Check]) {
	t.Helper()
	for _, r := range table {
		for rule := range strings.SplitSeq(r.rules, " ") {
			if rule == "" || !strings.Contains(page, "\n### "+rule+": ") {
				t.Errorf("the row %q names the rule %q, which SAFETY.md doesn't have", r.name, rule)
			}
		}
	}
}

func TestEveryRowNamesASafetyRule(t *testing.T) {
	text, err := os.ReadFile("../../docs/dev/SAFETY.md")
	if err != nil {
		t.Fatal(err)
	}
	page := string(text)
	checkRules(t, page, plain(bars))
	checkRules(t, page, plain(commitsAtRisk, ownStanding))
	checkRules(t, page, plain(requestedPeer, betterPeer))
	checkRules(t, page, headStarts)
	checkRules(t, page, preferences)
	checkRules(t, page, obstacles)
	checkRules(t, page, flaws)
	checkRules(t, page, rollingBars)
	checkRules(t, page, rollingPreferences)
}

func plain[Check any](tables ...[]waitRow[Check]) (rows []row[Check]) {
	for _, r := range slices.Concat(tables...) {
		rows = append(rows, row[Check]{r.name, r.rules, r.check})
	}
	return rows
}

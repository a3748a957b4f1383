package activity

import (
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/health"
)

// queueAt is a sample in which that many sessions have waited for a holder.
func queueAt(second, holder, waiters int, kind string, waited health.Seconds) Sample {
	s := Sample{At: time.Unix(int64(second), 0), Limit: 100, HoldsVacuum: true}
	s.Sessions = []*Session{{PID: holder, State: "idle in transaction", Open: 60, Horizon: true}}
	rows := []lockRow{{Mode: "ExclusiveLock", PID: holder, Granted: true}}
	for pid := 100; pid < 100+waiters; pid++ {
		s.Sessions = append(s.Sessions, &Session{PID: pid, State: "active"})
		rows = append(rows, lockRow{Type: kind, Mode: "ExclusiveLock", For: waited, PID: pid})
	}
	s.link(rows)
	return s
}

func TestOnlyALastingQueueIsATrouble(t *testing.T) {
	hotRow := queueAt(10, 2, 29, "transactionid", 0.5)
	for _, waiter := range hotRow.Sessions[1:] {
		waiter.Since = 25
	}
	for name, c := range map[string]struct {
		first, second Sample
		want          string
	}{
		"short waits for others": {queueAt(0, 1, 50, "tuple", 2), queueAt(10, 2, 50, "tuple", 2), ""},
		"a long wait":            {queueAt(0, 1, 1, "relation", 2), queueAt(10, 1, 1, "relation", 12), "A session waits for a lock on a"},
		"waits that time out":    {queueAt(0, 1, 3, "relation", 2), queueAt(10, 1, 3, "relation", 1), "for 12s now. Cause: it is held by"},
		"a convoy":               {queueAt(0, 1, 50, "tuple", 8), queueAt(10, 2, 50, "tuple", 15), "hold it in turn"},
		"a hot row":              {queueAt(0, 1, 29, "tuple", 1), hotRow, "29 sessions wait for a lock on a, for 11s now. Cause: they compete"},
		"long statements":        {queueAt(0, 1, 0, "", 0), hotRow, ""},
		"a new holder":           {queueAt(0, 1, 50, "tuple", 1), queueAt(30, 2, 50, "tuple", 15), "it is held by process 2"},
		"a worker in reserve":    {queueAt(0, 1, 2, "advisory", 50), queueAt(10, 1, 2, "advisory", 60), ""},
		"a concurrent index":     {queueAt(0, 1, 1, "virtualxid", 50), queueAt(10, 1, 1, "virtualxid", 60), ""},
		"an application's mutex": {queueAt(0, 1, 9, "advisory", 50), queueAt(10, 1, 9, "advisory", 60), "9 sessions wait"},
	} {
		var w Watch
		w.Troubles(c.first)
		var got string
		for _, p := range w.Troubles(c.second).Problems("a") {
			got += p.Finding()
		}
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestAnOldTransactionIsATroubleIfItHoldsVacuumBack(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Sample, *Session)
		want   bool
	}{
		"for hours":                  {func(*Sample, *Session) {}, true},
		"a report":                   {func(_ *Sample, s *Session) { s.Open = 3600 }, false},
		"without a snapshot":         {func(_ *Sample, s *Session) { s.Horizon = false }, false},
		"a standby without feedback": {func(s *Sample, _ *Session) { s.HoldsVacuum = false }, false},
	} {
		s := queueAt(0, 1, 0, "", 0)
		s.Sessions[0].Open = 3 * 3600
		c.change(&s, s.Sessions[0])
		if got := new(Watch).Troubles(s); (got.Old != nil) != c.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestTheCommandEndsOnlyWhatItSafelyCan(t *testing.T) {
	wrapping := events.Ages{XIDs: events.Age{Age: 2e9, FreezeAt: 2e8}}
	wrapping.Holders = []events.VacuumHolder{{Kind: events.HeldByTransaction, Name: "1", Age: 2e9}}
	for name, c := range map[string]struct {
		waiters     int
		change      func(*Session)
		ages        events.Ages
		advice, sql string
	}{
		"a commit that waits": {5, func(s *Session) { s.Wait, s.Since = "IPC:SyncRep", 20 }, events.Ages{}, "End no session", ""},
		"replay":              {5, func(s *Session) { s.Kind = "startup" }, events.Ages{}, "On the primary", ""},
		"a session's lock":    {5, func(s *Session) { s.Open = 0 }, events.Ages{}, "To end it", "pid IN (1) AND pid IN (SELECT"},
		"wraparound first":    {5, func(*Session) {}, wrapping, "vacuumdb", "pid IN (1) AND xact_start <="},
		"merely forgotten":    {0, func(s *Session) { s.Since = 30 }, events.Ages{}, "To end it", "pid IN (1)"},
		"an advisory lock":    {-1, func(s *Session) { s.Open = 0 }, events.Ages{}, "To end it", "pid IN (1)"},
		"a dump":              {0, func(s *Session) { s.State, s.Open, s.Since = "active", 900, 900 }, events.Ages{}, "", ""},
		"at work":             {0, func(s *Session) { s.Open, s.Since = 2, 1 }, events.Ages{}, "", ""},
	} {
		var top Top
		s := queueAt(0, 1, c.waiters, "relation", 20)
		if c.waiters < 0 {
			s = queueAt(0, 1, 1, "advisory", 20)
		}
		c.change(s.Sessions[0])
		top.Add(s)
		got := top.Summary("a", c.ages).Causes[0]
		if !strings.Contains(got.Advice, c.advice) || !strings.Contains(got.SQL, c.sql) || c.sql == "" && got.SQL != "" {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

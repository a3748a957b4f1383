package succession

import (
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
)

func candidate() *Candidate {
	return &Candidate{Situation: situation(), HasLease: true, StandbyUp: true}
}

func barCases() []rowCase[func(*Candidate)] {
	return []rowCase[func(*Candidate)]{
		{"another cluster", func(c *Candidate) {
			c.Postgres.Data.SystemID, c.View.Initialize.SystemID = "7000000000000000002", "7000000000000000001"
		}, "another cluster"},
		{"invalid configuration", func(c *Candidate) { c.Unusable = "why" }, "configuration: why"},
		{"nofailover", func(c *Candidate) { c.Settings.Tags.NoFailover = true }, "tagged nofailover"},
		{"hidden data", func(c *Candidate) { c.Postgres.Hidden = "mounted over" }, "mounted over"},
		{"watchdog", func(c *Candidate) { c.Postgres.Watchdog = "why" }, "doesn't work: why"},
		{"maintenance mode", func(c *Candidate) { c.Settings.Pause = true }, "maintenance mode is on"},
		{"failed promotion", func(c *Candidate) { c.FailedUntil, c.FailedWhy = now+1, "disk full" }, "promotion failed (disk full)"},
		{"sync key", func(c *Candidate) { c.synchronous("c") }, "only a or c may lead"},
		{"may be a standby cluster", func(c *Candidate) { c.KindUnknown = "unreadable" }, "unreadable"},
		{"failsafe key", func(c *Candidate) {
			c.Promises, c.View.Failsafe.Members = Promises{}, []events.FailsafeMember{{Name: "a"}}
		}, "not in the failsafe key"},
		{"failsafe mode", func(c *Candidate) { c.Promises = Promises{To: "a", Until: now + 1} }, "it promised a"},
		{"DCS migration", func(c *Candidate) { c.View.Move = &events.StoreMove{Phase: events.MoveBoth} }, "is being migrated"},
		{"resumed without the leader's agent", func(c *Candidate) { c.ResumedUntil, c.Orphan = now+1, new(key("a")) }, "a was the last leader"},
		{"resumed", func(c *Candidate) { c.ResumedUntil = now + 1 }, "has just ended"},
		{"backoff", func(c *Candidate) { c.BacksOff = true }, "primary_race_backoff"},
		{"no lease", func(c *Candidate) { c.HasLease = false }, "no lease"},
		{"store down", func(c *Candidate) { c.StoreDown = true }, "the DCS does not answer"},
		{"no standby", func(c *Candidate) { c.StandbyUp = false }, "does not answer in recovery"},
		{"replaying", func(c *Candidate) { c.Replaying = true }, "is replaying"},
		{"bootstrap", func(c *Candidate) { c.View.Initialize.SystemID = "" }, "still being created"},
		{"ending", func(c *Candidate) { c.Ending = true }, "is shutting down"},
	}
}

func TestEachBarKeepsAMemberOutAndComesBeforeThoseBelowIt(t *testing.T) {
	checkRows(t, slices.DeleteFunc(plain(bars), func(r row[bar]) bool { return r.check.spares.has(Racing) }), barCases())
	withLater := candidate()
	for _, c := range slices.Backward(barCases()) {
		for _, member := range []*Candidate{candidate(), withLater} {
			c.change(member)
			if may, why := member.MayRace(); may || !says(why, c.want) {
				t.Errorf("%s: it may race: %v, %q", c.row, may, why)
			}
		}
	}
}

func TestWhichBarsARequestOverrides(t *testing.T) {
	bySwitchover := []string{"maintenance mode", "failed promotion"}
	byFailover := append(bySwitchover, "invalid configuration", "sync key", "failsafe key")
	for from, overridden := range map[events.NodeName][]string{"a": bySwitchover, "": byFailover} {
		for _, c := range barCases() {
			member := candidate()
			member.switchover(from, "b")
			c.change(member)
			if may, why := member.MayRace(); may != slices.Contains(overridden, c.row) {
				t.Errorf("%s, with a request from %q: it may race: %v, %q", c.row, from, may, why)
			}
		}
	}
}

func TestTheEdgesOfTheBars(t *testing.T) {
	move := func(phase events.MovePhase) func(*Candidate) {
		return func(c *Candidate) { c.View.Move = &events.StoreMove{Phase: phase} }
	}
	for name, c := range map[string]struct {
		change func(*Candidate)
		want   string
	}{
		"nothing is wrong":           {func(*Candidate) {}, ""},
		"all waits end now":          {func(c *Candidate) { c.FailedUntil, c.ResumedUntil, c.Orphan = now, now, new(key("a")) }, ""},
		"its data seeds the cluster": {func(c *Candidate) { c.View.Initialize.SystemID, c.Seeded = "", true }, ""},
		"there is no initialize key": {func(c *Candidate) { c.View.Initialize = events.Initialize{} }, ""},
		"an unusable configuration":  {func(c *Candidate) { c.Unusable, c.Settings.Tags.NoFailover = "why", true }, "configuration: why"},
		"it is in the sync key":      {func(c *Candidate) { c.synchronous("b") }, ""},
		"the same with other data": {
			func(c *Candidate) { c.synchronous("b"); c.SyncData = []events.SyncData{{Member: "b", ID: "B"}} }, "replaced",
		},
		"a migration that has ended": {move(events.MoveSettled), ""},
		"the store that was left":    {move(events.MoveTarget), "has been migrated"},
		"the target of a migration":  {move(events.MoveIncoming), "is the target"},
		"a phase of a later version": {move("later"), "doesn't know"},
	} {
		member := candidate()
		c.change(member)
		if may, why := member.MayRace(); may != (c.want == "") || !says(why, c.want) {
			t.Errorf("%s: it may race: %v, %q", name, may, why)
		}
	}
}

package succession

import (
	"math/bits"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestEveryRowSaysWhyItSparesAWay(t *testing.T) {
	for _, r := range bars {
		var all Way
		for ways, why := range r.check.spares {
			if why == "" || all&ways != 0 {
				t.Errorf("%s: a way is spared twice, or without a reason", r.name)
			}
			all |= ways
		}
		if all == everyWay {
			t.Errorf("%s applies to no way", r.name)
		}
	}
}

// Each case is an obstacle, with the ways that it stops. All others are admitted.
func TestWhichWaysEachObstacleStops(t *testing.T) {
	replaced := func(c *Candidate) {
		c.synchronous("c")
		c.View.Sync.Leader, c.SyncData = "b", []events.SyncData{{Member: "b", ID: "B"}}
	}
	olderWAL := func(c *Candidate) { c.View.Status.Optime = c.Position + 1 }
	promised := func(c *Candidate) { c.Promises = Promises{To: "a", Until: now + 1} }
	moving := func(phase events.MovePhase) func(*Candidate) {
		return func(c *Candidate) { c.View.Move = &events.StoreMove{Phase: phase} }
	}
	elsewhere := func(c *Candidate) { c.Absent, c.Settings.Failsafe, c.Armed = "c", true, true }
	behind := func(c *Candidate) { c.StoreBehind = true }
	holds := func(c *Candidate) { c.Holds = true }
	locked := func(c *Candidate) { c.View.Leader.Name = "b" }
	armed := func(c *Candidate) { c.Armed = true }
	paused := func(c *Candidate) { c.Settings.Pause = true }
	promoted := func(c *Candidate) {
		c.View.Members = []events.Member{{Name: "c", Role: "primary", Pause: true, Timeline: 2}}
	}
	type changes []func(*Candidate)
	for name, c := range map[string]struct {
		changes changes
		verdict Verdict
		stops   Way
	}{
		"nothing":                     {nil, Admit, 0},
		"a lock from a backup":        {changes{func(c *Candidate) { c.Outdated = "why" }}, Release, Named | Restarting},
		"a lock that may be":          {changes{func(c *Candidate) { c.Unchecked = true }}, Wait, Named | Restarting},
		"a member promoted by hand":   {changes{promoted}, Release, Restarting},
		"that one, under its lock":    {changes{promoted, holds}, Admit, 0},
		"that member, resumed":        {changes{promoted, func(c *Candidate) { c.View.Members[0].Pause = false }}, Admit, 0},
		"a former primary, paused":    {changes{promoted, func(c *Candidate) { c.View.Members[0].Timeline = 1 }}, Admit, 0},
		"nofailover":                  {changes{func(c *Candidate) { c.Settings.Tags.NoFailover = true }}, Refuse, Racing},
		"replaced data":               {changes{replaced}, Refuse, everyWay &^ Creating},
		"the same, chosen":            {changes{replaced, func(c *Candidate) { c.failover("b") }}, Admit, 0},
		"the same, paused":            {changes{replaced, paused}, Refuse, Racing},
		"a later leader":              {changes{func(c *Candidate) { c.synchronous("b") }}, Refuse, Adopting},
		"the same, paused for a swap": {changes{func(c *Candidate) { c.synchronous("b") }, paused}, Refuse, Racing},
		"the same, under its lock":    {changes{func(c *Candidate) { c.synchronous("b") }, holds}, Admit, 0},
		"a store that is behind":      {changes{behind}, Refuse, Adopting},
		"that store, armed":           {changes{behind, armed}, Admit, 0},
		"that store, paused":          {changes{behind, paused}, Refuse, Racing},
		"older WAL":                   {changes{olderWAL}, Refuse, Adopting},
		"all published WAL":           {changes{func(c *Candidate) { c.View.Status.Optime = c.Position }}, Admit, 0},
		"older WAL, armed":            {changes{olderWAL, armed}, Admit, 0},
		"older WAL, paused":           {changes{olderWAL, paused}, Refuse, Racing},
		"less WAL on a new timeline":  {changes{olderWAL, func(c *Candidate) { c.Postgres.Timeline = 2 }}, Admit, 0},
		"a promise":                   {changes{promised}, Refuse, Racing | Adopting},
		"a promise, armed":            {changes{promised, armed}, Admit, 0},
		"a promise, under its lock":   {changes{promised, holds}, Admit, 0},
		"a migration":                 {changes{moving(events.MoveBoth)}, Wait, everyWay &^ (Named | Restarting)},
		"a migration that it leads":   {changes{moving(events.MoveBoth), holds}, Admit, 0},
		"a store that was left":       {changes{moving(events.MoveTarget), holds}, Wait, everyWay &^ (Named | Restarting)},
		"its lock in a target":        {changes{moving(events.MoveIncoming), holds, locked}, Admit, 0},
		"a member in another store":   {changes{elsewhere}, Wait, Adopting},
		"no such member":              {changes{elsewhere, func(c *Candidate) { c.Absent = "" }}, Admit, 0},
		"that member, under its lock": {changes{elsewhere, holds}, Admit, 0},
		"the same, unarmed":           {changes{elsewhere, func(c *Candidate) { c.Armed = false }}, Admit, 0},
		"the same, without promises":  {changes{elsewhere, func(c *Candidate) { c.Settings.Failsafe = false }}, Admit, 0},
		"another cluster": {
			changes{func(c *Candidate) { c.Postgres.Data.SystemID = "7000000000000000002" }}, Refuse, everyWay &^ (Keeping | Creating),
		},
		"the cluster's timeline": {changes{func(c *Candidate) { c.View.History = events.History{Version: 1} }}, Admit, 0},
		"failsafe mode has just ended": {
			changes{func(c *Candidate) {
				c.View.Failsafe.Members, c.Promises.OffSince = []events.FailsafeMember{{Name: "a"}}, now
				c.View.Members = append(c.View.Members, events.Member{Name: "patroni"})
			}}, Refuse, Racing | Adopting,
		},
		"an older timeline": {
			changes{func(c *Candidate) {
				c.View.History = events.History{Version: 1, Lines: []events.HistoryLine{{Timeline: 1}}}
			}}, Refuse, Adopting,
		},
	} {
		member := candidate()
		for _, change := range c.changes {
			change(member)
		}
		for i := range bits.Len8(uint8(everyWay)) {
			way, want := Way(1<<i), Admit
			if c.stops&way != 0 {
				want = c.verdict
			}
			if got, why := member.MayLead(way); got != want || (why == "") != (got == Admit) {
				t.Errorf("%s, way %06b: verdict %d (%s), want %d", name, way, got, why, want)
			}
		}
	}
}

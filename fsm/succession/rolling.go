package succession

import (
	"cmp"
	"slices"

	"github.com/pgregent/regent/events"
)

// RollingMember is what `regent restart --rolling` knows of a member other than the leader.
type RollingMember struct {
	Key events.Member
	// Healthy is set if its agent answers, and its PostgreSQL runs and streams.
	Healthy bool
	// InSync is set if it is a standby in the sync key.
	InSync bool
	// Restarted is set if it is among the members that the command restarts.
	Restarted bool
	// Local is set if it is in the leader's site.
	Local bool
}

// rollingBars keep a rolling restart from switching over to a member. The second argument is set in synchronous mode.
var rollingBars = []row[func(RollingMember, bool) bool]{
	{"nofailover", "S53", func(m RollingMember, _ bool) bool { return m.Key.Tags.NoFailover }},
	{"nostream", "S15", func(m RollingMember, _ bool) bool { return m.Key.Tags.NoStream }},
	{"barred", "S54", func(m RollingMember, _ bool) bool { return m.Key.Barred != "" }},
	{"nosync", "S56", func(m RollingMember, sync bool) bool { return sync && m.Key.Tags.NoSync }},
	{"unhealthy", "S54", func(m RollingMember, _ bool) bool { return !m.Healthy }},
}

// rollingPreferences order the members that are left. The first row that is not 0 decides, and a negative result puts a first.
var rollingPreferences = []row[func(a, b RollingMember) int]{
	{"fewer missing slots", "S57", func(a, b RollingMember) int { return cmp.Compare(MissingSlots(a.Key), MissingSlots(b.Key)) }},
	{"synchronous standby", "S57", func(a, b RollingMember) int { return compareFlags(b.InSync, a.InSync) }},
	{"the leader's site", "S57", func(a, b RollingMember) int { return compareFlags(b.Local, a.Local) }},
	{"restarted", "S57", func(a, b RollingMember) int { return compareFlags(b.Restarted, a.Restarted) }},
	{"failover_priority", "S57", func(a, b RollingMember) int {
		return cmp.Compare(b.Key.Tags.FailoverPriority, a.Key.Tags.FailoverPriority)
	}},
}

// RollingSuccessors returns the members that a rolling restart may name as the candidate of its switchover, the best first. Equal
// members keep their order. The leader still checks the request like any other.
func RollingSuccessors(members []RollingMember, sync bool) []RollingMember {
	var able []RollingMember
	for _, m := range members {
		m.InSync = m.InSync && sync // a sync key may be left from before the mode was turned off
		if !slices.ContainsFunc(rollingBars, func(bar row[func(RollingMember, bool) bool]) bool { return bar.check(m, sync) }) {
			able = append(able, m)
		}
	}
	slices.SortStableFunc(able, func(a, b RollingMember) int { return firstDifference(rollingPreferences, a, b) })
	return able
}

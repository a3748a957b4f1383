package rolling_test

import "testing"

func TestARollingRestartPassesOverAMemberWithAnOlderPlan(t *testing.T) {
	const current = `{"made":"2027-01-02T00:00:00Z","parts":{"clients":"2","hosts.b":"1","hosts.c":"1"}}`
	const older = `{"made":"2027-01-01T00:00:00Z","parts":{"clients":"1","hosts.b":"1","hosts.c":"1"}}`
	for _, each := range [][3]string{
		{current, current, "b leads"}, {older, current, "c leads"}, {older, older, "Warning: b has an older plan than a."},
	} {
		withTrio(t, func(c *trio) {
			c.plans = map[string]string{"a": current, "b": each[0], "c": each[1]}
			c.does(c.T.Context(), "restart demo --rolling --force", 0, each[2], "restart b", "restart c", "switchover a")
		})
	}
}

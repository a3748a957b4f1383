package topology

import (
	"testing"

	"github.com/pgregent/regent/events"
)

// twoSites has the leader a1 and a2 in one site, and b1, b2 and b3 in another.
func twoSites() events.ClusterView {
	v := events.ClusterView{Initialize: events.Initialize{SystemID: "7000000000000000001"}, Leader: events.Leader{Name: "a1"}}
	for _, n := range []string{"a1", "a2", "b1", "b2", "b3"} {
		v.Members = append(v.Members, events.Member{
			Name: events.NodeName(n), Site: events.Site(n[:1]), Role: "replica", State: "running", ReplicationState: "streaming",
			Timeline: 2, ConnURL: "postgres://" + n + ":5432/postgres",
		})
	}
	v.Members[0].Role, v.Members[0].ReplicationState = "primary", ""
	return v
}

func TestACopyIsTakenFromTheNearestSource(t *testing.T) {
	for _, c := range []struct {
		site      events.Site
		cloneFrom []int
		want      events.NodeName
	}{
		{"b", []int{1, 3}, "b2"}, {"b", []int{1}, "a2"}, {"b", nil, "a1"},
		{"a", []int{1, 2}, "a2"}, {"a", []int{2}, "a1"}, {"", []int{2, 3}, "b1"},
	} {
		v := twoSites()
		for _, i := range c.cloneFrom {
			v.Members[i].Tags.CloneFrom = true
		}
		if at := SourceFor(v, events.Member{Name: "new", Site: c.site}, false); at == nil || at.Name != c.want {
			t.Errorf("%+v: copied from %+v", c, at)
		}
	}
}

// The result names the upstream of a2, b1, b2 and b3. A dash is the leader.
func TestWhoPassesWALOnInARemoteSite(t *testing.T) {
	for name, c := range map[string]struct {
		change         func(members []events.Member)
		sync           []events.NodeName
		current, avoid events.NodeName
		want           string
	}{
		"the first by name":     {want: "- - b1 b1 "},
		"the synchronous one":   {sync: []events.NodeName{"b3"}, want: "- b3 b3 - "},
		"one with a follower":   {change: func(m []events.Member) { m[4].Tags.ReplicateFrom = "b2" }, want: "- b2 - b2 "},
		"the current one":       {current: "b2", want: "- b2 b1 b2 "},
		"not an avoided one":    {avoid: "b1", want: "- - - b2 "},
		"not a stopped one":     {change: func(m []events.Member) { m[2].State = "stopped" }, current: "b1", want: "- - - b2 "},
		"not without stream":    {change: func(m []events.Member) { m[2].ReplicationState = "" }, want: "- - - b2 "},
		"not an old timeline":   {change: func(m []events.Member) { m[2].Timeline = 1 }, want: "- - - b2 "},
		"not a stranded one":    {change: func(m []events.Member) { m[2].Stranded = "WAL is gone" }, want: "- - - b2 "},
		"not nofailover":        {change: func(m []events.Member) { m[2].Tags.NoFailover = true }, current: "b1", want: "- b2 - b2 "},
		"not nosync":            {change: func(m []events.Member) { m[2].Tags.NoSync = true }, current: "b1", want: "- b2 - b2 "},
		"one site in two cases": {change: func(m []events.Member) { m[1].Site, m[3].Site = "A", "B" }, want: "- - b1 b1 "},
		"the leader has none":   {change: func(m []events.Member) { m[0].Site = "" }, want: "- - - - "},
	} {
		v, got := twoSites(), ""
		v.Sync.Standbys = c.sync
		if c.change != nil {
			c.change(v.Members)
		}
		for _, m := range v.Members[1:] {
			up := string(SiteUpstream(v, m, c.current, c.avoid))
			got += map[bool]string{true: "-", false: up}[up == ""] + " "
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// The last WAL of a primary that stops is still on its way through the site. A switchover to the standby needs it.
func TestAStandbyKeepsItsUpstreamWhileTheLeaderIsDown(t *testing.T) {
	for name, c := range map[string]struct {
		role, state, upstream string
		current, want         events.NodeName
	}{
		"it hands over":           {"demoted", "running", "running", "b1", "b1"},
		"it restarts":             {"primary", "restarting", "running", "b1", "b1"},
		"the upstream is down":    {"demoted", "stopped", "stopped", "b1", ""},
		"none is chosen newly":    {"demoted", "stopped", "running", "", ""},
		"the primary is up again": {"primary", "running", "running", "b1", ""},
		"a standby leader is up":  {events.RoleStandbyLeader, "running", "running", "b1", ""},
	} {
		v := twoSites()
		v.Members[0].Role, v.Members[0].State, v.Members[0].Timeline = c.role, c.state, 0
		v.Members[2].State, v.Members[2].ReplicationState = c.upstream, ""
		if got := SiteUpstream(v, v.Members[3], c.current, ""); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

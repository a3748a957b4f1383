package doctor

import (
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestAStandbyInTheWrongSiteDoesNotUnblockCommits(t *testing.T) {
	members := []events.Member{{Name: "a", Site: "east"}, {Name: "b", Site: "east"}, {Name: "c", Site: "west"}}
	for _, c := range []struct {
		rule       events.CrossSite
		sync, lost events.NodeName
		want       bool
	}{
		{"", "c", "c", true},
		{"", "c", "a", true},
		{events.CrossSiteRemoteOnly, "c", "a", true},
		{events.CrossSiteRemoteOnly, "c", "b", true},
		{events.CrossSiteRemoteOnly, "c", "c", false},
		{events.CrossSiteLocalOnly, "b", "a", false},
		{events.CrossSiteLocalOnly, "b", "b", false},
		{events.CrossSiteLocalOnly, "b", "c", true},
	} {
		f := &facts{view: events.ClusterView{Leader: events.Leader{Name: "a"}, Members: members}}
		f.shared.CrossSite = c.rule
		left := slices.DeleteFunc(slices.Clone(members), func(m events.Member) bool { return m.Name == c.lost })
		if got := f.standbyLeft(left, c.lost != "a", func(m events.Member) bool { return m.Name == c.sync }); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

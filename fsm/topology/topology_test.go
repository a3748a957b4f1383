package topology

import (
	"testing"

	"github.com/pgregent/regent/events"
)

// cluster is four members, of which a leads.
func cluster() events.ClusterView {
	member := func(n events.NodeName, role string, tags events.Tags) events.Member {
		return events.Member{Name: n, Role: role, State: "running", ConnURL: "postgres://" + string(n) + ":5432/postgres", Tags: tags}
	}
	return events.ClusterView{
		Initialize: events.Initialize{SystemID: "7000000000000000001"}, Leader: events.Leader{Name: "a"},
		Members: []events.Member{
			member("a", "primary", events.Tags{}), member("b", "replica", events.Tags{CloneFrom: true}),
			member("c", "replica", events.Tags{ReplicateFrom: "b"}), member("d", "replica", events.Tags{NoStream: true}),
		},
	}
}

func TestBothEndsOfAStreamAgree(t *testing.T) {
	for name, change := range map[string]func(*events.ClusterView){
		"all run":                 func(*events.ClusterView) {},
		"the upstream is stopped": func(v *events.ClusterView) { v.Members[1].State = "stopped" },
		"the upstream leads":      func(v *events.ClusterView) { v.Leader.Name = "b" },
		"the upstream is gone":    func(v *events.ClusterView) { v.Members = append(v.Members[:1:1], v.Members[2:]...) },
		"it names itself":         func(v *events.ClusterView) { v.Members[2].Tags.ReplicateFrom = "c" },
		"nobody leads":            func(v *events.ClusterView) { v.Leader = events.Leader{} },
	} {
		v := cluster()
		change(&v)
		for _, m := range v.Members {
			up := Follows(v, m, v.Leader.Name)
			if up == m.Name {
				t.Errorf("%s: %s follows itself", name, m.Name)
			}
			for _, from := range v.Members {
				if from.Name == up && !Feeds(v, from.Name, m, v.Leader.Name) {
					t.Errorf("%s: %s follows %s, which doesn't feed it", name, m.Name, up)
				}
				// A member whose own key is stale still feeds the members that name it. No other member does.
				if from.Name != up && from.Name != m.Tags.ReplicateFrom && Feeds(v, from.Name, m, v.Leader.Name) {
					t.Errorf("%s: %s feeds %s, which follows %q", name, from.Name, m.Name, up)
				}
			}
		}
	}
}

func TestAMemberFollowsItsTagWhileThatOneRuns(t *testing.T) {
	v := cluster()
	c, _ := v.Member("c")
	if up := Follows(v, c, "a"); up != "b" {
		t.Errorf("it follows %q", up)
	}
	v.Members[1].State = "stopped"
	if up := Follows(v, c, "a"); up != "a" {
		t.Errorf("without it, it follows %q", up)
	}
	if d, _ := v.Member("d"); Follows(v, d, "a") != "" {
		t.Error("a member that is not to stream follows somebody")
	}
}

func TestACopyIsTakenFromWhoIsMeantForIt(t *testing.T) {
	v := cluster()
	if at := Source(v, "d", false); at == nil || at.Name != "b" {
		t.Errorf("copied from %+v", at)
	}
	if at := Source(v, "d", true); at == nil || at.Name != "a" {
		t.Errorf("when it has to be the leader: from %+v", at)
	}
	if at := Source(v, "b", false); at == nil || at.Name != "a" {
		t.Errorf("b itself is copied from %+v", at)
	}
	v.Members[0].Role, v.Members[1].State = "replica", "starting"
	if at := Source(v, "d", false); at != nil {
		t.Errorf("nobody is ready, and it is copied from %+v", at)
	}
	v.Initialize.SystemID = ""
	v.Members[1].State = "running"
	if at := Source(v, "d", false); at != nil {
		t.Errorf("the cluster is being created, and it is copied from %+v", at)
	}
}

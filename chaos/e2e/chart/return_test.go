package chart

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/internal/kubelet"
)

// One member leaves as a standby, and the other as the primary. So both return from an earlier timeline.
func TestMembersThatReturnAfterTheirWALIsGoneRecover(t *testing.T) {
	c := start(t)
	c.sh(install + "--set config.bootstrap.dcs.member_slots_ttl=1,config.bootstrap.dcs.synchronous_node_count=2 " +
		"--set config.bootstrap.dcs.postgresql.parameters.wal_keep_size=16MB")
	r := c.connect(c.generatedPassword())
	pods := c.node.Pods()
	resize := func(members int) {
		c.sh(upgrade + fmt.Sprint("--set members=", members))
		r.members = members
	}
	r.step("two members leave", func(primary *kubelet.Pod, _ []*kubelet.Pod) {
		synchronous := func(n int) {
			r.healthy()
			c.Await("the standbys are synchronous", func() bool { return strings.Count(c.in(pods[0], "regent list"), "Sync Standby") == n })
		}
		synchronous(2)
		if primary != pods[1] {
			c.in(primary, "regent switchover --force --candidate "+pods[1].Name)
		}
		for _, n := range []int{2, 1} {
			synchronous(n)
			resize(n)
			c.endInTime(pods[n])
		}
	})
	r.step("they return", func(primary *kubelet.Pod, _ []*kubelet.Pod) {
		c.Await("the slots have expired", func() bool { return c.in(primary, "psql -Atc 'TABLE pg_replication_slots'") == "" })
		c.in(primary, "for i in 1 2 3 4 5; do psql -c 'SELECT pg_switch_wal()' -c CHECKPOINT; done")
		resize(3)
	})
	for _, p := range c.node.Pods()[1:] {
		if !strings.Contains(p.Process.Tail(1000), "is gone from the primary") {
			t.Errorf("%s did not miss any WAL", p.Name)
		}
	}
}

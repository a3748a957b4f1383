package chart

import (
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/internal/kubelet"
)

// The mode is asynchronous, so only the hand-over keeps the rows. An open transaction writes WAL until the stop.
func TestAPrimaryWhoseCheckpointNeverEndsHandsOverWithinItsGracePeriod(t *testing.T) {
	const load = `DO $$ BEGIN CREATE TABLE bulk (n int); LOOP INSERT INTO bulk SELECT generate_series(1, 200); ` +
		`PERFORM pg_sleep(0.002); END LOOP; END $$`
	c := start(t)
	c.sh(install + "--set config.bootstrap.dcs.synchronous_mode=false,config.postgresql.parameters.wal_buffers=64kB")
	c.connect(c.generatedPassword()).step("its pod is deleted", func(primary *kubelet.Pod, replicas []*kubelet.Pod) {
		c.in(primary, "psql -c '"+load+"' >/dev/null 2>&1 &")
		c.in(primary, "kill -STOP "+c.in(primary, "pgrep -f '^postgres.*checkpointer'"))
		c.sh("kubectl delete pod --wait=false --grace-period=30 " + primary.Name)
		c.endInTime(primary)
		if !strings.Contains(primary.Process.Tail(200), "next=immediate") {
			t.Error("the shutdown was not cut short")
		}
		leader := c.sh("kubectl get configmap shop-leader -o 'jsonpath={.metadata.annotations.leader}'")
		if !slices.ContainsFunc(replicas, func(p *kubelet.Pod) bool { return p.Name == leader }) {
			t.Errorf("%s has ended, and the lock is held by %q", primary.Name, leader)
		}
	})
}

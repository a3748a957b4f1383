package synchronous

import (
	"strconv"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// The primary's firewall rejects incoming connections. The primary still receives the others' heartbeats over its
// outgoing connections.
func TestAPrimaryThatRejectsConnectionsStopsServing(t *testing.T) {
	testset.OnlyAll(t) // it needs iptables
	c, _ := startWithCalls(t, testbed.Options{})
	if !testbed.Inside() {
		t.Fatal("this is not the test's own network")
	}
	old, named, _ := c.roles()
	postgres, rest, raft := old.Ports()
	for _, port := range []int{raft, postgres, rest} {
		c.run("/usr/sbin/iptables", "-A", "FORWARD", "-p", "tcp", "-d", c.site.Host(old.Name()).Addr(), "--dport", strconv.Itoa(port),
			"-j", "REJECT", "--reject-with", "tcp-reset")
	}
	c.Await("the standby serves", func() bool { return c.serves(named) })
	promoted, healthy := time.Now(), time.Duration(0)
	c.Await("the old primary stops serving", func() bool {
		if c.health(old, "/primary") == 200 {
			healthy = time.Since(promoted)
		}
		return !c.serves(old)
	})
	overlap := time.Since(promoted)
	t.Logf("two primaries served for %v, and the old one answered /primary with 200 for %v", overlap, healthy)
	if overlap > c.TTL()/2 {
		t.Error("the old primary waited for the end of its lease")
	}
	c.goesOn(named)
	c.hasAllRows(named)
}

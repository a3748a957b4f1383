package synchronous

import (
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// A crash interrupts a commit's wait for the standby, and its row is visible after the restart. The client's retry then
// writes nothing, so it waits for no standby.
func TestACommitThatARestartMadeVisibleCanBeLost(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, onEtcd(t, sandbox.Options{}))
	c.beStrict()
	leader, named, third := c.roles()
	c.Must(c.exec(leader, "CREATE TABLE orders (id int PRIMARY KEY)"))
	c.kill(third) // first, or the leader could make it synchronous in the other's place
	c.Await("one standby is left", func() bool { return c.Holds(leader, "SELECT count(*) = 1 FROM pg_stat_replication") })
	c.goesOn(leader)
	c.kill(named)
	const insert = "INSERT INTO orders VALUES (1) ON CONFLICT DO NOTHING"
	first := make(chan error, 1)
	go func() { first <- c.exec(leader, insert) }()
	c.Await("the commit waits", func() bool {
		return c.Holds(leader, "SELECT count(*) = 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE 'INSERT INTO orders%'")
	})
	c.Must(leader.KillPostmaster())
	if err := <-first; err == nil {
		t.Fatal("the commit was acknowledged without a standby")
	}
	c.Await("the primary is back", func() bool { return c.serves(leader) })
	c.Must(c.exec(leader, insert))
	c.kill(leader)
	c.Must(named.PowerOn())
	c.Await("the standby serves", func() bool { return c.serves(named) })
	c.hasAllRows(named)
	if !c.Holds(named, "SELECT count(*) = 0 FROM orders") {
		t.Error("the row is there: the guarantees list an exception that is none")
	}
}

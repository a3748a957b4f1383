package synchronous

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// The sync key separates names by commas, so it can't hold this member's.
func TestANameWithACommaIsRefusedOrNeverSynchronous(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, onEtcd(t, sandbox.Options{Nodes: 3}))
	leader, renamed, third := c.roles()
	rename := func(from, to string) {
		c.Must(renamed.StopAgent(c.Ctx))
		c.Must(renamed.AmendConfig("\nname: "+from+"\n", "\nname: "+to+"\n"))
	}
	name := renamed.Name() + ",dc1"
	rename(renamed.Name(), name)
	c.Must(renamed.AmendConfig("\nregent:\n", "\ntags: {sync_priority: 9}\nregent:\n"))
	c.Must(renamed.PowerOn())
	streams := func(from *sandbox.Node) bool {
		m, _ := c.view().Member(events.NodeName(name))
		return m.State == "running" &&
			c.Holds(from, "SELECT count(*) = 1 FROM pg_stat_replication WHERE state = 'streaming' AND application_name = '"+name+"'")
	}
	c.Await("the member with data starts and streams", func() bool { return streams(leader) })
	if log := c.Read(renamed.LogFile()); !strings.Contains(log, "contains a comma") {
		t.Error("its log has no warning")
	}
	c.awaitNamed(third)
	key := c.view().Sync
	c.throughout(c.TTL()/2, "the sync key stays as it is", func() bool {
		now := c.view().Sync
		return now.Version == key.Version && slices.Equal(now.Standbys, key.Standbys)
	})

	c.kill(leader)
	c.goesOn(third)
	c.hasAllRows(third)
	c.Await("it follows the new primary", func() bool { return streams(third) })

	rename(name, "new,dc1")
	c.Must(os.RemoveAll(renamed.DataDir()))
	c.Must(renamed.PowerOn())
	c.Await("a new member is refused", func() bool {
		_, exit := renamed.Runs()
		return strings.Contains(exit, "1") && strings.Contains(c.Read(renamed.LogFile()), `the member's name "new,dc1" contains a comma`)
	})
	if _, listed := c.view().Member("new,dc1"); listed {
		t.Error("the refused member is in the DCS")
	}
	if files, _ := os.ReadDir(renamed.DataDir()); len(files) > 0 {
		t.Error("the refused member has copied data")
	}
}

package synchronous

import (
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// beStrict turns strict mode on, and waits until the primary applies it.
func (c *cluster) beStrict() {
	c.T.Helper()
	c.Must(c.Leader.PatchConfig(c.Ctx, `{"synchronous_mode_strict": true}`))
	_, standby, _ := c.roles()
	c.Await("the setting has arrived", func() bool { return c.Holds(standby, "SELECT current_setting('synchronous_standby_names') <> ''") })
}

// holdWalreceiver makes a standby confirm nothing more, while its agent and its server answer.
func (c *cluster) holdWalreceiver(n *sandbox.Node) {
	c.T.Helper()
	var pid int
	c.Must(n.Look(c.Ctx, &pid, "SELECT pid FROM pg_stat_wal_receiver"))
	c.Must(syscall.Kill(pid, syscall.SIGSTOP))
}

// Another standby has everything, and the operator has switched off the timeout that would end the wait.
func TestAStandbyThatConfirmsNothingIsReplaced(t *testing.T) {
	c := start(t, onEtcd(t, sandbox.Options{Parameters: []string{"wal_sender_timeout: 0"}}))
	leader, named, _ := c.roles()
	c.holdWalreceiver(named)
	c.goesOn(leader)
	c.hasAllRows(leader)
}

// The second standby dies when commits wait for it alone, and the sync key still names both. Between them they have everything.
func TestInStrictModeStandbysThatDiedOneAfterTheOtherMayLead(t *testing.T) {
	c := start(t, onEtcd(t, sandbox.Options{Shared: quorumMode}))
	c.beStrict()
	leader, first, second := c.roles()
	c.holdWalreceiver(second) // prolongs that state
	c.kill(first)
	c.Await("commits wait for the second alone", func() bool {
		return c.Holds(leader, "SELECT current_setting('synchronous_standby_names') = 'ANY 1 ("+second.Name()+")'")
	})
	c.kill(second)
	c.throughout(3*time.Second, "the sync key names standbys", func() bool {
		v := c.view()
		return v.Revision == 0 || len(v.Sync.Standbys) > 0
	})
	c.kill(leader)
	c.Must(first.PowerOn())
	c.Must(second.PowerOn())
	c.Await("somebody serves", func() bool { return !c.nobodyServes() })
	c.Must(leader.PowerOn())
	c.lostNothing()
}

package synchronous

import (
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/lab/sandbox"
)

// beStrict turns strict mode on, and waits until the primary applies it.
func (c *cluster) beStrict() {
	c.t.Helper()
	c.must(c.primary.PatchConfig(c.ctx, `{"synchronous_mode_strict": true}`))
	_, standby, _ := c.roles()
	c.await("the setting has arrived", func() bool { return c.holds(standby, "SELECT current_setting('synchronous_standby_names') <> ''") })
}

// holdWalreceiver makes a standby confirm nothing more, while its agent and its server answer.
func (c *cluster) holdWalreceiver(n *sandbox.Node) {
	c.t.Helper()
	var pid int
	c.must(n.Look(c.ctx, &pid, "SELECT pid FROM pg_stat_wal_receiver"))
	c.must(syscall.Kill(pid, syscall.SIGSTOP))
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
	c.await("commits wait for the second alone", func() bool {
		return c.holds(leader, "SELECT current_setting('synchronous_standby_names') = 'ANY 1 ("+second.Name()+")'")
	})
	c.kill(second)
	c.throughout(3*time.Second, "the sync key names standbys", func() bool {
		v := c.view()
		return v.Revision == 0 || len(v.Sync.Standbys) > 0
	})
	c.kill(leader)
	c.must(first.PowerOn())
	c.must(second.PowerOn())
	c.await("somebody serves", func() bool { return !c.nobodyServes() })
	c.must(leader.PowerOn())
	c.lostNothing()
}

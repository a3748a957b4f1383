package archive

import (
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// slowRestore takes half a second, and notes the calls of each member's server. The agent asks for another %p.
const slowRestore = `#!/bin/sh
dir=$(dirname "$0")
case $2 in */RECOVERYXLOG | */RECOVERYHISTORY) echo "$1" >>"$dir/calls.$MEMBER" ;; esac
sleep 0.5
exec cp "$dir/$1" "$2"
`

// A streaming standby never calls the archive. So any call between a planned change's request and the next commit is in its outage.
func TestNoStandbyCallsTheArchiveInAPlannedChange(t *testing.T) {
	testset.OnlyAll(t)
	dir := pgtest.SocketDir(t)
	command := dir + "/restore %f %p"
	c := prepare(t, sandbox.Options{Postgres: "recovery_conf: {restore_command: '" + command + "'}"})
	c.Must(os.WriteFile(dir+"/restore", []byte(slowRestore), 0o700))
	c.start()
	settled := func() {
		c.Whole()
		c.write(1)
		c.haveAll(c.Nodes()...)
		for _, n := range c.Nodes() {
			c.Answers(n, "SHOW restore_command", command)
		}
		c.Eventually("the standbys have published that they stream", func() error {
			out, _ := c.regent("list") // only the output matters
			return holds(strings.Count(out, "| streaming") == 2, out)
		})
	}
	withoutCalls := func(what string, change func()) {
		settled()
		standbys := c.Standbys()
		for _, n := range standbys {
			c.Must(os.RemoveAll(dir + "/calls." + n.Name()))
		}
		change()
		c.write(1)
		for _, n := range standbys {
			awaited := n == c.Leader || c.SQL(c.Leader, "SHOW synchronous_standby_names") != ""
			if calls, _ := os.ReadFile(dir + "/calls." + n.Name()); awaited && len(calls) > 0 {
				t.Errorf("in %s, %s asked the archive for %v", what, n.Name(), strings.Fields(string(calls)))
			}
		}
	}
	withoutCalls("a switchover", func() { c.switchover(c.Standbys()[0]) })
	stopped := c.Leader
	withoutCalls("a stop of the agent", func() {
		c.Must(stopped.StopAgent(c.Ctx))
		c.failsOver()
	})
	c.Must(stopped.PowerOn())

	c.mustRegent("edit-config", "--force", "-s", "synchronous_mode=true", "-s", "synchronous_mode_strict=true")
	synchronous := func() {
		c.Answers(c.Leader, "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'", "1")
	}
	toAnyone := func() {
		synchronous()
		c.Eventually("the switchover is accepted", func() error {
			_, err := c.Leader.Switchover(c.Ctx, c.Leader.Name(), "")
			return err
		})
		c.failsOver()
	}
	synchronous()
	withoutCalls("a synchronous restart", func() { c.mustRegent("restart", "demo", c.Leader.Name(), "--force") })
	withoutCalls("a synchronous switchover", toAnyone)

	settled()
	c.Must(os.WriteFile(dir+"/00000005.history", []byte("1\t0/100028\tpromoted by hand\n"), 0o600))
	toAnyone()
	c.Answers(c.Leader, "SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)", "00000006")
}

package synchronous

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The primary shuts down for some reason, and cannot start again, because its archiver waits for a stalled share.
func TestAHangingArchiverKeepsNoLeaderLock(t *testing.T) {
	testset.OnlyAll(t)
	for name, stop := range map[string]func(*cluster){
		"a blackout": func(c *cluster) {
			for _, n := range c.Nodes() {
				c.cut(testbed.Partition{Hosts: []string{n.Name()}})
			}
			began := time.Now()
			c.Await("the primary stops serving", func() bool { return c.nobodyServes() && time.Since(began) > 11*time.Second })
			c.Must(c.site.Heal())
		},
		"pg_ctl stop": func(c *cluster) {
			c.run(pgtest.BinDir(c.T)+"/pg_ctl", "stop", "--no-wait", "-D", c.Leader.DataDir())
		},
	} {
		t.Run(name, func(t *testing.T) {
			need(t)
			dir := pgtest.SocketDir(t)
			o := sandbox.Options{Shared: quorumMode, TTL: 20 * time.Second, LoopWait: 5 * time.Second, RetryTimeout: 5 * time.Second}
			c := start(t, testbed.Options{Cluster: o}, func(c *cluster) {
				command := "cd " + dir + "; if mv stall stalled; then while [ -e stalled ]; do sleep 0.2; done; touch ended; fi 2>/dev/null"
				for _, n := range c.Nodes() {
					c.Must(n.AmendConfig("shared_buffers:", "archive_mode: 'on'\n        archive_command: '"+command+"'\n        shared_buffers:"))
				}
			})
			exists := func(name string) func() bool {
				return func() bool { _, err := os.Stat(dir + "/" + name); return err == nil }
			}
			old := c.Leader
			c.Must(os.WriteFile(dir+"/stall", nil, 0o600))
			c.Must(c.exec(old, "SELECT pg_switch_wal()"))
			c.Await("archive_command hangs", exists("stalled"))

			stop(c)
			began := time.Now()
			var next *sandbox.Node
			c.Await("another member serves", func() bool {
				for _, next = range c.Nodes() {
					if next != old && c.serves(next) {
						return true
					}
				}
				return false
			})
			t.Logf("%s serves after %v", next.Name(), time.Since(began))
			c.goesOn(next)
			c.hasAllRows(next)

			c.Must(os.Remove(dir + "/stalled"))
			c.Await("the command ends by itself", exists("ended"))
			if strings.Contains(c.Read(serverLog(old)), "immediate shutdown") {
				t.Error("the shutdown was forced")
			}
			c.lostNothing()
		})
	}
}

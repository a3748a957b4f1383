package runbooks

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// dropInCopy starts a copy beside the members, and drops the table in it.
func (c *cluster) dropInCopy(dir string) {
	c.T.Helper()
	port := fmt.Sprint(c.freePort())
	c.appendTo(filepath.Join(dir, "postgresql.auto.conf"), "port = "+port+"\narchive_mode = off\nsynchronous_standby_names = ''\n")
	c.pg("pg_ctl", "start", "-D", dir, "-l", dir+".log")
	c.pg("psql", "-X", "-h", "127.0.0.1", "-p", port, "-U", "postgres", "-c", "DROP TABLE t")
}

// The copy keeps running through the switchover at the end.
func TestSideCopyByABaseBackup(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		dir := c.primary.DataDir() + "2"
		c.baseBackup(c.primary, dir)
		c.dropInCopy(dir)
	})
}

// The source is stopped, so no lock would keep the copy's server out of its files.
func TestSideCopyOfStoppedDataAsInPigsty(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		dir := c.standby.DataDir() + "2"
		c.Must(c.standby.StopAgent(c.Ctx))
		c.run("", "cp", "-a", c.standby.DataDir(), dir)
		c.Must(os.Remove(filepath.Join(dir, "standby.signal")))
		c.dropInCopy(dir)
		c.startStandby()
	})
}

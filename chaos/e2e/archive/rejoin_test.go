package archive

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// holdSenders freezes the primary's walsenders, so that its new WAL reaches no standby. They die when the primary is
// killed.
func (c *cluster) holdSenders() {
	c.T.Helper()
	for pid := range strings.FieldsSeq(c.SQL(c.Leader, "SELECT string_agg(pid::text, ' ') FROM pg_stat_replication")) {
		n, err := strconv.Atoi(pid)
		c.Must(errors.Join(err, syscall.Kill(n, syscall.SIGSTOP)))
	}
}

// removes runs checkpoints until a member no longer has the segment.
func (c *cluster) removes(n *sandbox.Node, segment string) {
	c.T.Helper()
	c.Eventually(n.Name()+" removes "+segment, func() error {
		c.SQL(c.Leader, "CHECKPOINT")
		c.SQL(n, "CHECKPOINT")
		_, err := os.Stat(filepath.Join(n.DataDir(), "pg_wal", segment))
		return holds(errors.Is(err, os.ErrNotExist), err)
	})
}

// The members wait primary_start_timeout for one that still replays, which is longer than the test waits for them.
func TestAFruitlessRestoreCommandHoldsUpNoElection(t *testing.T) {
	c := prepare(t, sandbox.Options{
		Shared:   "primary_start_timeout: 3600",
		Postgres: "recovery_conf: {restore_command: 'sleep 0.1; false %f'}",
	})
	c.start()
	for _, interval := range []string{"5s", "100ms"} {
		c.Answers(c.Standbys()[0], "SHOW wal_retrieve_retry_interval", interval)
		c.write(2)
		c.haveAll(c.Nodes()...)
		for _, n := range c.Nodes() {
			c.Must(n.Signal(sandbox.Agent, syscall.SIGSTOP))
		}
		for _, n := range c.Nodes() {
			c.Must(n.KillNode())
		}
		began := time.Now()
		c.Must(c.PowerOn())
		c.Whole()
		t.Logf("wal_retrieve_retry_interval = %s: whole after %s", interval, time.Since(began).Round(100*time.Millisecond))
		c.haveAll(c.Nodes()...)
		// The user's own short interval leaves the startup process no pause at all.
		c.Must(c.Leader.PatchConfig(c.Ctx, `{"postgresql": {"parameters": {"wal_retrieve_retry_interval": "100ms"}}}`))
	}
}

func TestAPrimaryThatIsStoppedInCrashRecoveryRejoins(t *testing.T) {
	c := prepare(t, sandbox.Options{Nodes: 2, Witnesses: 1})
	disk, err := production.NewSlowDisk(c.Ctx, pgtest.SocketDir(t))
	c.Must(err)
	for _, n := range c.Nodes() {
		n.SetEnv(disk.Env()...)
		c.Must(n.AmendConfig(
			"      remove_data_directory_on_rewind_failure: true\n      remove_data_directory_on_diverged_timelines: true\n", ""))
	}
	c.start()
	former := c.Leader
	c.SQL(former, "CHECKPOINT")
	c.SQL(former, "CREATE TABLE filler AS SELECT generate_series(1, 200000)")
	c.write(1)
	c.haveAll(c.Nodes()...)
	c.holdSenders()
	c.SQL(former, "INSERT INTO t VALUES (2)")
	c.Must(former.KillNode())
	c.failsOver()

	// Do what a leader's agent does after primary_start_timeout. The slow replay avoids a race with the recovery.
	c.Must(disk.Set(production.Delays{Replay: 50 * time.Millisecond}))
	c.interruptRecovery(former, disk)
	c.Must(disk.Set(production.Delays{}))
	c.Must(former.PowerOn())
	c.Whole()
	c.write(1)
	c.haveAll(c.Nodes()...)
}

// The new primary has removed the WAL that would bring the former one to a consistent state after a rewind.
func TestAMemberThatWouldLackWALAfterARewindIsReinitialized(t *testing.T) {
	c := prepare(t, sandbox.Options{Nodes: 2, Witnesses: 1, Shared: "member_slots_ttl: 0"})
	c.start()
	former := c.Leader
	c.write(1)
	c.haveAll(c.Nodes()...)
	c.holdSenders()
	c.SQL(former, "INSERT INTO t VALUES (2)")
	c.Must(former.KillNode())
	c.failsOver()
	c.removes(c.Leader, c.write(24)[2])
	c.Must(former.PowerOn())
	c.Whole()
	c.haveAll(former)
	if !logged(former, "which the data would need after pg_rewind") || !logged(former, "replica has been created") {
		t.Error("the former primary was not reinitialized, or doesn't say why it could not be rewound")
	}
}

// interruptRecovery starts a crashed primary by hand, and shuts it down while it replays.
func (c *cluster) interruptRecovery(n *sandbox.Node, disk *production.SlowDisk) {
	c.T.Helper()
	before, err := disk.Delayed()
	c.Must(errors.Join(err, os.RemoveAll(n.DataDir()+"/postmaster.pid")))
	server := exec.CommandContext(c.Ctx, pgtest.BinDir(c.T)+"/postgres", "-D", n.DataDir(), "-c", "listen_addresses=", "-c",
		"unix_socket_directories="+pgtest.SocketDir(c.T))
	server.Env = disk.Env()
	c.Must(server.Start())
	c.Eventually("recovery is under way", func() error {
		now, err := disk.Delayed()
		return errors.Join(err, holds(now.Replayed > before.Replayed+20, now))
	})
	c.Must(errors.Join(server.Process.Signal(syscall.SIGINT), server.Wait()))
	control, err := exec.CommandContext(c.Ctx, pgtest.BinDir(c.T)+"/pg_controldata", n.DataDir()).Output()
	c.Must(err)
	if !strings.Contains(string(control), "shut down in recovery") {
		c.T.Fatalf("the recovery was not interrupted:\n%s", control)
	}
}

package extras

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { pgtest.MainIn(m, testbed.Run, "./cmd/regent", "./cmd/regent-keeper") }

// cluster is two members in strict synchronous mode, so a commit returns only if both work. They archive their WAL.
type cluster struct {
	testcluster.Kit
	// bin has links to PostgreSQL's binaries. The archive refuses files while it has one named "closed".
	bin, archive string
	commits      int
}

// Each member has these disks besides its run directory: one like the system's, with the password file and PostgreSQL's
// configuration, and one around the data directory, which is a mount point.
func systemDisk(n *sandbox.Node) string { return filepath.Join(filepath.Dir(n.ConfigFile()), "system") }
func parentDisk(n *sandbox.Node) string { return filepath.Dir(n.DataDir()) }

func newCluster(t *testing.T) *cluster {
	o := testcluster.Options(t, sandbox.Options{
		Nodes: 2, Witnesses: 1, Sync: true, Shared: "synchronous_mode_strict: true", SmallSegments: true,
		TTL: 6 * time.Second, LoopWait: time.Second, RetryTimeout: 2 * time.Second,
	})
	if !testbed.Inside() {
		pgtest.Need(t, "the disks need a mount namespace")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	c := &cluster{T: t, Ctx: ctx, bin: pgtest.SocketDir(t), archive: pgtest.SocketDir(t)}
	programs, err := os.ReadDir(o.PGBin)
	c.Must(err)
	for _, p := range programs {
		c.Must(os.Symlink(filepath.Join(o.PGBin, p.Name()), filepath.Join(c.bin, p.Name())))
	}
	o.PGBin, o.Keep = c.bin, true // the directory is removed after its disks
	o.Parameters = []string{"archive_mode: 'on'", fmt.Sprintf("archive_command: 'test ! -e %[1]s/closed && cp %%p %[1]s/%%f'", c.archive)}
	o.Disks = func(name string, d sandbox.Disk) string {
		below := map[sandbox.Disk]string{sandbox.DataDisk: "parent/data", sandbox.JournalDisk: "run/journal"}[d]
		if below == "" {
			return ""
		}
		return filepath.Join(o.Dir, name, below)
	}
	var disks []string
	t.Cleanup(func() {
		for _, dir := range slices.Backward(disks) {
			for unix.Unmount(dir, unix.MNT_DETACH) == nil { // with what covers it
			}
		}
	})
	c.Cluster = testcluster.New(t, o)
	for _, n := range c.Nodes() {
		for _, dir := range []string{n.RunDir(), systemDisk(n), parentDisk(n), n.DataDir()} {
			c.mount(dir)
			disks = append(disks, dir)
		}
		c.edit(n, "unix_socket_directories: "+n.RunDir(), "unix_socket_directories: "+filepath.Dir(n.RunDir()))
		c.edit(n, "  bin_dir:", "  pgpass: "+systemDisk(n)+"/pgpass\n  bin_dir:")
	}
	return c
}

func (c *cluster) edit(n *sandbox.Node, from, to string) {
	c.T.Helper()
	before, after, found := strings.Cut(c.Read(n.ConfigFile()), from)
	if !found {
		c.T.Fatalf("the configuration lacks %q", from)
	}
	c.Must(os.WriteFile(n.ConfigFile(), []byte(before+to+after), 0o600))
}

func (c *cluster) mount(dir string) {
	c.Must(errors.Join(os.MkdirAll(dir, 0o700), unix.Mount("regent", dir, "tmpfs", 0, "size=512m,mode=0700")))
}

// fill shrinks a disk to its content, which may be growing.
func (c *cluster) fill(dir string) {
	c.Must(os.WriteFile(filepath.Join(dir, "filler"), []byte("a size of 0 would mean no limit"), 0o600))
	c.Await(dir+" is full", func() bool {
		var st unix.Statfs_t
		c.Must(unix.Statfs(dir, &st))
		return unix.Mount("", dir, "", unix.MS_REMOUNT, fmt.Sprintf("nr_blocks=%d", st.Blocks-st.Bfree)) == nil
	})
}

// protect makes a disk read-only, but not those below it. Files that are open stay writable.
func (c *cluster) protect(dir string) {
	c.Must(unix.Mount(dir, dir, "", unix.MS_BIND|unix.MS_REC, ""))
	c.Await(dir+" is read-only", func() bool { return unix.Mount("", dir, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "") == nil })
}

// settled waits until both members work. It commits a row, and checks that exactly the acknowledged ones are on the standby.
func (c *cluster) settled() (primary, standby *sandbox.Node) {
	c.T.Helper()
	primary, err := c.AwaitStreaming(c.Ctx)
	c.Must(err)
	standby, err = c.AwaitSyncStandby(c.Ctx)
	c.Must(err)
	c.SQL(primary, "SET synchronous_commit = remote_apply; CREATE TABLE IF NOT EXISTS t (n int); INSERT INTO t VALUES (1)")
	c.commits++
	var sum int
	c.Must(standby.Look(c.Ctx, &sum, "SELECT sum(n) FROM t"))
	if sum != c.commits {
		c.T.Fatalf("the rows add up to %d after %d commits", sum, c.commits)
	}
	return primary, standby
}

func (c *cluster) awaitPrimary(n *sandbox.Node) {
	c.T.Helper()
	c.Await(n.Name()+" is the primary", func() bool { now, _ := c.Primary(c.Ctx); return now == n })
}

func (c *cluster) switchover(primary, standby *sandbox.Node) {
	_, err := primary.Switchover(c.Ctx, primary.Name(), standby.Name())
	c.Must(err)
	c.awaitPrimary(standby)
}

// failover kills a primary that has a segment to archive, and a commit that the standby lacks. It then brings it back.
func (c *cluster) failover(primary, standby *sandbox.Node, kill func() error) {
	closed, own := filepath.Join(c.archive, "closed"), filepath.Join(primary.DataDir(), "server.crt")
	c.Must(errors.Join(os.WriteFile(closed, nil, 0o600), os.WriteFile(own, []byte(primary.Name()), 0o600)))
	var segment string
	c.Must(primary.Look(c.Ctx, &segment, "SELECT pg_walfile_name(pg_switch_wal())"))
	c.settled()
	c.diverge(primary)
	before, err := os.Stat(filepath.Join(primary.DataDir(), "base"))
	c.Must(errors.Join(err, kill()))
	c.awaitPrimary(standby)
	c.Must(errors.Join(os.Remove(closed), primary.PowerOn()))
	c.settled()
	after, err := os.Stat(filepath.Join(primary.DataDir(), "base"))
	if err != nil || !os.SameFile(before, after) || c.Read(own) != primary.Name() {
		c.T.Errorf("%s was copied instead of rewound, or has lost its certificate", primary.Name())
	}
	c.Await(segment+" is archived", func() bool { return exists(filepath.Join(c.archive, segment)) })
}

// diverge commits a row that the standby never gets.
func (c *cluster) diverge(primary *sandbox.Node) {
	var sender int
	c.Must(primary.Look(c.Ctx, &sender, "SELECT pid FROM pg_stat_replication WHERE sync_state = 'sync'"))
	c.Must(unix.Kill(sender, unix.SIGSTOP))
	c.SQL(primary, "SET synchronous_commit = local; INSERT INTO t VALUES (1000)")
	c.SQL(primary, "SELECT pg_switch_wal()")
}

func (c *cluster) reinit(standby *sandbox.Node) {
	old := filepath.Join(standby.DataDir(), "old")
	c.Must(errors.Join(os.WriteFile(old, nil, 0o600), standby.Reinitialize(c.Ctx)))
	c.Await("the old data is gone", func() bool { return !exists(old) })
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

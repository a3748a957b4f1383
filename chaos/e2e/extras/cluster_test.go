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

	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/chaos/hosts"
	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { pgtest.MainIn(m, hosts.Run, "./cmd/regent", "./cmd/regent-keeper") }

// cluster is two members in strict synchronous mode, so a commit returns only if both work. They archive their WAL.
type cluster struct {
	*sandbox.Cluster
	t   *testing.T
	ctx context.Context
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
	if !hosts.Inside() {
		pgtest.Need(t, "the disks need a mount namespace")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	c := &cluster{t: t, ctx: ctx, bin: pgtest.SocketDir(t), archive: pgtest.SocketDir(t)}
	programs, err := os.ReadDir(o.PGBin)
	c.must(err)
	for _, p := range programs {
		c.must(os.Symlink(filepath.Join(o.PGBin, p.Name()), filepath.Join(c.bin, p.Name())))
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

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) await(what string, done func() bool) {
	c.t.Helper()
	for !done() {
		if sandbox.Pause(c.ctx, 50*time.Millisecond) != nil {
			c.t.Fatalf("waited in vain until %s", what)
		}
	}
}

func (c *cluster) read(path string) string {
	c.t.Helper()
	b, err := os.ReadFile(path)
	c.must(err)
	return string(b)
}

func (c *cluster) edit(n *sandbox.Node, from, to string) {
	c.t.Helper()
	before, after, found := strings.Cut(c.read(n.ConfigFile()), from)
	if !found {
		c.t.Fatalf("the configuration lacks %q", from)
	}
	c.must(os.WriteFile(n.ConfigFile(), []byte(before+to+after), 0o600))
}

func (c *cluster) mount(dir string) {
	c.must(errors.Join(os.MkdirAll(dir, 0o700), unix.Mount("regent", dir, "tmpfs", 0, "size=512m,mode=0700")))
}

// fill shrinks a disk to its content, which may be growing.
func (c *cluster) fill(dir string) {
	c.must(os.WriteFile(filepath.Join(dir, "filler"), []byte("a size of 0 would mean no limit"), 0o600))
	c.await(dir+" is full", func() bool {
		var st unix.Statfs_t
		c.must(unix.Statfs(dir, &st))
		return unix.Mount("", dir, "", unix.MS_REMOUNT, fmt.Sprintf("nr_blocks=%d", st.Blocks-st.Bfree)) == nil
	})
}

// protect makes a disk read-only, but not those below it. Files that are open stay writable.
func (c *cluster) protect(dir string) {
	c.must(unix.Mount(dir, dir, "", unix.MS_BIND|unix.MS_REC, ""))
	c.await(dir+" is read-only", func() bool { return unix.Mount("", dir, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "") == nil })
}

func (c *cluster) exec(n *sandbox.Node, sql string) {
	c.t.Helper()
	conn, err := pgx.Connect(c.ctx, n.DSN())
	c.must(err)
	_, err = conn.Exec(c.ctx, sql)
	c.must(errors.Join(err, conn.Close(c.ctx)))
}

// settled waits until both members work. It commits a row, and checks that exactly the acknowledged ones are on the standby.
func (c *cluster) settled() (primary, standby *sandbox.Node) {
	c.t.Helper()
	primary, err := c.AwaitStreaming(c.ctx)
	c.must(err)
	standby, err = c.AwaitSyncStandby(c.ctx)
	c.must(err)
	c.exec(primary, "SET synchronous_commit = remote_apply; CREATE TABLE IF NOT EXISTS t (n int); INSERT INTO t VALUES (1)")
	c.commits++
	var sum int
	c.must(standby.Look(c.ctx, &sum, "SELECT sum(n) FROM t"))
	if sum != c.commits {
		c.t.Fatalf("the rows add up to %d after %d commits", sum, c.commits)
	}
	return primary, standby
}

func (c *cluster) awaitPrimary(n *sandbox.Node) {
	c.t.Helper()
	c.await(n.Name()+" is the primary", func() bool { now, _ := c.Primary(c.ctx); return now == n })
}

func (c *cluster) switchover(primary, standby *sandbox.Node) {
	_, err := primary.Switchover(c.ctx, primary.Name(), standby.Name())
	c.must(err)
	c.awaitPrimary(standby)
}

// failover kills a primary that has a segment to archive, and a commit that the standby lacks. It then brings it back.
func (c *cluster) failover(primary, standby *sandbox.Node, kill func() error) {
	closed, own := filepath.Join(c.archive, "closed"), filepath.Join(primary.DataDir(), "server.crt")
	c.must(errors.Join(os.WriteFile(closed, nil, 0o600), os.WriteFile(own, []byte(primary.Name()), 0o600)))
	var segment string
	c.must(primary.Look(c.ctx, &segment, "SELECT pg_walfile_name(pg_switch_wal())"))
	c.settled()
	c.diverge(primary)
	before, err := os.Stat(filepath.Join(primary.DataDir(), "base"))
	c.must(errors.Join(err, kill()))
	c.awaitPrimary(standby)
	c.must(errors.Join(os.Remove(closed), primary.PowerOn()))
	c.settled()
	after, err := os.Stat(filepath.Join(primary.DataDir(), "base"))
	if err != nil || !os.SameFile(before, after) || c.read(own) != primary.Name() {
		c.t.Errorf("%s was copied instead of rewound, or has lost its certificate", primary.Name())
	}
	c.await(segment+" is archived", func() bool { return exists(filepath.Join(c.archive, segment)) })
}

// diverge commits a row that the standby never gets.
func (c *cluster) diverge(primary *sandbox.Node) {
	var sender int
	c.must(primary.Look(c.ctx, &sender, "SELECT pid FROM pg_stat_replication WHERE sync_state = 'sync'"))
	c.must(unix.Kill(sender, unix.SIGSTOP))
	c.exec(primary, "SET synchronous_commit = local; INSERT INTO t VALUES (1000)")
	c.exec(primary, "SELECT pg_switch_wal()")
}

func (c *cluster) reinit(standby *sandbox.Node) {
	old := filepath.Join(standby.DataDir(), "old")
	c.must(errors.Join(os.WriteFile(old, nil, 0o600), standby.Reinitialize(c.ctx)))
	c.await("the old data is gone", func() bool { return !exists(old) })
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

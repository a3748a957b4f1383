package setups

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

const (
	scope = "demo"
	// newest is the latest major version of PostgreSQL that has been released.
	newest = 18
	german = "de_DE.UTF-8"
)

// cluster is a set-up on its hosts.
type cluster struct {
	testcluster.Kit
	setup setup
	site  *testbed.Testbed
	// dir holds the backup repository, and the mount point "local", where each host has files of its own.
	dir, pgBin string
	loopWait   time.Duration
}

// layOut starts the store and prepares the hosts. No agent runs yet.
func layOut(t *testing.T, s setup) *cluster {
	major, err := strconv.Atoi(s["postgres"])
	if err != nil {
		major = newest
	}
	ctx, cancel := context.WithTimeout(t.Context(), 12*time.Minute)
	t.Cleanup(cancel)
	c := &cluster{T: t, Ctx: ctx, setup: s, dir: pgtest.SocketDir(t), pgBin: pgtest.BinDirOf(t, major)}
	c.Explain = func() string {
		list, _ := c.try(c.Nodes()[0], "list")
		return list
	}
	if err := testbed.Refused(); err != nil {
		pgtest.Need(t, err.Error())
	}
	o := testbed.Options{Dir: filepath.Join(c.dir, "a"), Cluster: c.options(), Store: sandbox.StoreKind(s["store"])}
	if server := o.Store.Program(); server != "" {
		o.Server = pgtest.Binary(t, server)
	}
	if s["layout"] == "volumes" {
		o.Disks, o.Room = []sandbox.Disk{sandbox.DataDisk, sandbox.WALDisk}, 1<<30
	}
	if *patroni != "" {
		o.Program = sandbox.Patroni
	}
	a, err := testbed.New(ctx, o)
	c.Must(err)
	t.Cleanup(func() { c.Must(a.Close()) })
	c.Cluster, c.site, c.loopWait = a.Cluster, a, o.Cluster.LoopWait
	t.Cleanup(func() { testcluster.Inspect(t, c.Cluster) })
	if o.Store == sandbox.Etcd3Store {
		c.Must(a.Stores.Members[0].Secure(ctx, scope))
		for i, n := range c.Nodes() {
			c.Must(n.NameStores(a.Stores.SectionOf(i), ""))
		}
	}
	c.Must(os.Mkdir(c.local(""), 0o700))
	for _, n := range c.Nodes() {
		c.prepareHost(n)
	}
	return c
}

func (c *cluster) options() sandbox.Options {
	s := c.setup
	o := sandbox.Options{Scope: scope, PGBin: c.pgBin, Patroni: *patroni,
		Rejoin: sandbox.Rejoin(s["rewind"]), ClientCertificates: s["rest"] == "tls", Watchdog: s["watchdog"] == "required",
		Debian: s["layout"] == "debian", NoSlots: s["slots"] == "off", ListenEverywhere: true}
	if s["logins"] != "open" {
		o.Logins = sandbox.Logins(s["logins"])
	}
	o.Nodes, _ = strconv.Atoi(s["members"])
	if o.Nodes == 2 && s["store"] == "raft" {
		o.Witnesses = 1
	}
	timings := map[string][3]time.Duration{"default": {30, 10, 10}, "install": {10, 4, 3}, "long": {120, 10, 10}}[s["timings"]]
	o.TTL, o.LoopWait, o.RetryTimeout = timings[0]*time.Second, timings[1]*time.Second, timings[2]*time.Second
	o.Shared = fmt.Sprintf("synchronous_mode: %s\n    synchronous_mode_strict: %t\n    failsafe_mode: %t",
		map[string]string{"async": "false", "on": "true", "strict": "true", "quorum": "quorum"}[s["mode"]],
		s["mode"] == "strict", s["failsafe"] == "on")
	o.Parameters = []string{"password_encryption: scram-sha-256"} // the default only from 14 on
	if o.Debian {
		o.Parameters = append(o.Parameters, "logging_collector: 'on'", "log_directory: "+c.local("log"))
	}
	if s["language"] == "german" {
		o.Env = []string{"LC_ALL=", "LANG=" + german, "LANGUAGE=de"}
		o.Parameters = append(o.Parameters, "lc_messages: "+german)
	}
	if s["archive"] == "pgbackrest" {
		tool := strings.Join(c.pgBackRest(), " ")
		o.Parameters = append(o.Parameters, "archive_mode: 'on'", "archive_command: "+tool+" archive-push %p")
		o.Postgres = fmt.Sprintf(replicaMethods, tool)
	}
	return testcluster.Options(c.T, o)
}

const replicaMethods = `create_replica_methods: [pgbackrest, basebackup]
pgbackrest:
  command: %[1]s --delta restore
  keep_data: true
  no_params: true
recovery_conf:
  restore_command: %[1]s archive-get %%f "%%p"
`

const pgBackRestConf = `[global]
repo1-path=%[1]s/repo
repo1-bundle=y
compress-type=lz4
start-fast=y
log-path=%[2]s
lock-path=%[2]s
spool-path=%[2]s

[demo]
pg1-path=%[3]s
pg1-port=%[4]d
pg1-socket-path=%[5]s
pg1-user=postgres
`

// pgBackRest returns the start of a command line. The system's pgBackRest can be too old for the newest PostgreSQL, so
// one that came with the server is preferred.
func (c *cluster) pgBackRest() []string {
	return []string{pgtest.Tool(c.T, "pgbackrest", c.pgBin+"/pgbackrest"), "--config=" + c.local("pgbackrest.conf"), "--stanza=" + scope}
}

// local returns a path that is the same on all hosts, and localOf where the test finds one host's file of that name.
func (c *cluster) local(name string) string { return filepath.Join(c.dir, "local", name) }

func localOf(n *sandbox.Node, name string) string {
	return filepath.Join(filepath.Dir(n.ConfigFile()), "local", name)
}

func (c *cluster) prepareHost(n *sandbox.Node) {
	c.Must(os.MkdirAll(localOf(n, "tablespace"), 0o700))
	port, _, _ := n.Ports()
	conf := fmt.Sprintf(pgBackRestConf, c.dir, c.local(""), n.DataDir(), port, n.RunDir())
	if n.WALDir() != "" {
		conf += "link-map=pg_wal=" + n.WALDir() + "\n"
	}
	c.Must(os.WriteFile(localOf(n, "pgbackrest.conf"), []byte(conf), 0o600))
	host := c.site.Host(n.Name())
	c.Must(host.Bind(localOf(n, ""), c.local("")))
	if c.setup["logins"] == "pgpass" {
		me, err := user.Current()
		c.Must(err)
		entry := fmt.Appendf(nil, "%s:x:%s:%s::%s:/bin/sh\n", me.Username, me.Uid, me.Gid, n.HomeDir())
		c.Must(os.WriteFile(localOf(n, "passwd"), entry, 0o644))
		c.Must(host.Bind(localOf(n, "passwd"), "/etc/passwd"))
	}
}

// try runs a command of regent on the node's host, with the agent's environment.
func (c *cluster) try(on *sandbox.Node, args ...string) (string, error) {
	return on.Run(c.Command(on, args...))
}

// regent runs a command, which must succeed the first time and print want.
func (c *cluster) regent(on *sandbox.Node, want string, args ...string) {
	c.T.Helper()
	if out, err := c.try(on, args...); err != nil || !strings.Contains(out, want) {
		c.T.Fatalf("regent %s, on %s: %v\n%s\nwant: %s", strings.Join(args, " "), on.Name(), err, out, want)
	}
}

// backRest runs pgBackRest on a member's host.
func (c *cluster) backRest(on *sandbox.Node, args ...string) {
	c.T.Helper()
	line := append(c.pgBackRest(), args...)
	cmd := exec.CommandContext(c.Ctx, line[0], line[1:]...)
	cmd.Env = []string{"PGPASSWORD=" + c.Password()}
	if out, err := on.Run(cmd); err != nil {
		c.T.Fatalf("pgbackrest %s, on %s: %v\n%s", strings.Join(args, " "), on.Name(), err, out)
	}
}

// locally runs a statement whose commit waits for no standby.
func (c *cluster) locally(on *sandbox.Node, statement string) {
	c.T.Helper()
	cmd := exec.CommandContext(c.Ctx, c.pgBin+"/psql", "-Xw", "-c", statement, on.DSN()+"&connect_timeout=30")
	cmd.Env = []string{"PGOPTIONS=-c synchronous_commit=local"}
	if out, err := on.Run(cmd); err != nil {
		c.T.Fatalf("%s, on %s: %v\n%s", statement, on.Name(), err, out)
	}
}

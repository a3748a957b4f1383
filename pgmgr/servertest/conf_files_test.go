package servertest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// apartNode returns a member whose configuration is in a separate directory, which need not exist.
func apartNode(t *testing.T, name, data string) *node {
	t.Helper()
	etc := filepath.Join(pgtest.SocketDir(t), "etc", name)
	return nodeOn(t, name, data, func(c *pgmgr.Config) { c.ConfigDir, c.ConfigBaseName = etc, "main" })
}

// likeDebian moves the configuration away from the data, as Debian's packages have it.
func (n *node) likeDebian() *node {
	n.t.Helper()
	cfg := n.Config()
	n.must("make directories", os.MkdirAll(cfg.ConfPath("conf.d"), 0o700))
	for _, move := range [][2]string{
		{"postgresql.conf", cfg.ConfFile()}, {pgmgr.HBAConf, cfg.ConfPath(pgmgr.HBAConf)}, {pgmgr.IdentConf, cfg.ConfPath(pgmgr.IdentConf)},
	} {
		n.must("move "+move[0], os.Rename(cfg.DataPath(move[0]), move[1]))
	}
	b, err := os.ReadFile(cfg.ConfFile())
	n.must("read", err)
	n.write(filepath.Base(cfg.ConfFile()), string(b)+"\ndata_directory = '"+cfg.DataDir+"'\ninclude_dir = 'conf.d' # more\n")
	n.write("conf.d/own.conf", "work_mem = '7MB'\n")
	return n
}

func TestAConfigurationApartFromTheDataServesThroughTheMembersLife(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := apartNode(t, "a", pgtest.DataDir(t)).likeDebian().startPrimary()
	if got := a.sql("SELECT current_setting('work_mem') || current_setting('config_file') || current_setting('hba_file')"); got !=
		"7MB"+a.Config().ConfFile()+a.Config().ConfPath(pgmgr.HBAConf) {
		t.Errorf("in effect: %s", got)
	}
	if st := a.observe(); st.PendingRestart {
		t.Errorf("a restart is pending: %s", st.PendingReason)
	}
	b := apartNode(t, "b", pgtest.EmptyDataDir(t)) // a new host, where no package made a configuration
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.startReplica(a).awaitStreaming(a)
	if got := b.sql("SHOW data_directory"); got != b.Config().DataDir {
		t.Errorf("the copy runs in %s", got)
	}
	b.rules("local all all trust", "host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust")
	b.must("reload", first(b.Configure(b.ctx())))
	b.eventually("the rules are in effect", func() error {
		rules, err := b.trySQL("SELECT count(*) FROM pg_hba_file_rules")
		if err == nil && rules != "3" {
			err = errors.New(rules)
		}
		return err
	})
	cfg := b.Config()
	cfg.RecoveryConf = map[string]string{"restore_command": "false"} // pg_rewind asks for it where the configuration is
	b.must("reconfigure", b.Reconfigure(cfg))
	b.must("reload", first(b.Configure(b.ctx())))
	b.promote()
	b.insert(5)
	a.insert(10)
	b.stop()
	b.must("rewind", b.Rewind(b.ctx(), a.upstream()))
	b.startReplica(a).awaitStreaming(a)
}

func TestANewClustersConfigurationMovesToItsFolder(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := apartNode(t, "a", pgtest.EmptyDataDir(t))
	cfg := a.Config()
	cfg.BootstrapHBA = []string{"host all nobody 10.0.0.0/8 reject"}
	a.must("reconfigure", a.Reconfigure(cfg))
	for range 2 { // the directory outlives a cluster that is re-created
		a.must("remove", a.RemoveDataDir(a.ctx()))
		a.must("bootstrap", a.Bootstrap(a.ctx()))
	}
	a.startPrimary()
	if got := a.sql("SELECT count(*) FROM pg_hba_file_rules WHERE user_name = '{nobody}'"); got != "1" {
		t.Errorf("bootstrap's rule is there %s times", got)
	}
	if got := a.sql("SHOW config_file"); got != cfg.ConfFile() {
		t.Errorf("it reads %s", got)
	}
}

// adoptOn starts the server by hand, with its own configuration file, and has the keeper adopt it.
func (n *node) adoptOn(conf string) {
	n.t.Helper()
	cfg := n.Config()
	server := exec.Command(filepath.Join(pgtest.BinDir(n.t), "postgres"), "-D",
		cfg.DataDir, "--config-file="+conf, "-p", strconv.Itoa(cfg.Port))
	n.must("start by hand", server.Start())
	ended := make(chan error, 1)
	go func() { ended <- server.Wait() }()
	n.t.Cleanup(func() {
		pgtest.KillIn(n.t, cfg.DataDir)
		<-ended
	})
	n.eventually("it can be adopted", func() error { return first(n.k.Adopt(n.ctx(), server.Process.Pid)) })
	n.eventually("it answers", func() error { return first(n.trySQL("SELECT 1")) })
}

func TestAStandbyThatReadsOtherFilesIsRestartedToFollow(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b, c := replicaOf(t, "b", a), replicaOf(t, "c", a)
	b.stop()
	other := filepath.Join(b.Config().RunDir, "elsewhere.conf")
	b.must("write", os.WriteFile(other, []byte(b.readConf()), 0o600))
	b.must("write", os.WriteFile(filepath.Join(b.Config().RunDir, "postgresql.base.conf"), nil, 0o600))
	b.adoptOn(other)
	b.awaitStreaming(a)
	up := c.upstream()
	pid := b.pid()
	for _, c := range []struct {
		upstream              *events.Upstream
		certain, needsRestart bool
	}{{nil, false, false}, {nil, true, true}, {&up, false, true}} {
		err := b.Repoint(b.ctx(), c.upstream, c.certain)
		if pgmgr.ClassOf(err) != events.Refused || errors.Is(err, pgmgr.ErrNeedsRestart) != c.needsRestart || b.pid() != pid {
			t.Fatalf("%+v: %v; the pid was %d, and is %d", c, err, pid, b.pid())
		}
	}
	b.wantClass("start", b.StartFollowing(b.ctx(), pgmgr.StartOptions{Standby: true, Upstream: &up}), pgmgr.ErrNeedsRestart)
	b.must("restart", b.RestartStandby(b.ctx(), &up))
	b.awaitStreaming(c)
	if st := b.observe(); st.PendingRestart {
		t.Errorf("a restart is pending: %s", st.PendingReason)
	}
}

// A server that was started by hand may read files that this agent does not write.
func TestAServerThatReadsOtherFilesWaitsForARestart(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	cfg := a.Config()
	other := filepath.Join(cfg.RunDir, "elsewhere.conf")
	a.must("leave nothing with the data", errors.Join(os.Rename(cfg.ConfPath(pgmgr.HBAConf), filepath.Join(cfg.RunDir, pgmgr.HBAConf)),
		os.Remove(cfg.ConfPath("postgresql.conf")), os.Remove(cfg.ConfPath(pgmgr.IdentConf)),
		os.Mkdir(filepath.Join(cfg.RunDir, "conf.d"), 0o700),
		os.WriteFile(filepath.Join(cfg.RunDir, "conf.d", "own.conf"), []byte("temp_buffers = 9MB\n"), 0o600)))
	a.must("write", os.WriteFile(other,
		[]byte("unix_socket_directories = '"+cfg.RunDir+"'\nlisten_addresses = ''\nfsync = off\nhba_file = '"+
			filepath.Join(cfg.RunDir, pgmgr.HBAConf)+"'\ninclude_dir = 'conf.d'\ndynamic_shared_memory_type = mmap\n"), 0o600))
	a.adoptOn(other)
	a.param("work_mem", "9MB")
	st := a.observe()
	a.must("configure", first(a.Configure(a.ctx())))
	if reason := string(st.PendingReason); !st.PendingRestart ||
		!strings.Contains(reason, `"config_file":{"old_value":"`+other+`","new_value":"`+cfg.ConfFile()) ||
		!strings.Contains(reason, "hba_file") || strings.Contains(reason, "data_directory") {
		t.Errorf("pending: %t, %s", st.PendingRestart, reason)
	}
	if !strings.Contains(a.logs.String(), "until it is restarted") {
		t.Error("the log doesn't tell")
	}
	a.stop()
	a.startPrimary()
	if got := a.sql("SELECT current_setting('work_mem') || current_setting('temp_buffers')"); got != "9MB9MB" {
		t.Errorf("after the restart work_mem and temp_buffers are %s", got)
	}
	if st := a.observe(); st.PendingRestart {
		t.Errorf("after the restart another is pending: %s", st.PendingReason)
	}
}

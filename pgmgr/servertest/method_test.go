package servertest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// shellScript writes a script for a method and returns its command line.
func shellScript(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(pgtest.SocketDir(t), "method")
	if err := os.WriteFile(path, []byte("#!/bin/sh\nset -e\n"+text), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// with changes the configuration.
func (n *node) with(change func(*pgmgr.Config)) *node {
	n.t.Helper()
	cfg := n.Config()
	change(&cfg)
	n.must("reconfigure", n.Reconfigure(cfg))
	return n
}

// archived is a primary that archives its WAL in a directory, and a backup of it.
func archived(t *testing.T) (p *node, archive, backup string) {
	t.Helper()
	p = newNode(t, "origin")
	archive, backup = pgtest.EmptyDataDir(t), pgtest.EmptyDataDir(t)
	p.param("archive_mode", "on")
	p.param("archive_command", "cp %p "+archive+"/%f")
	p.startPrimary()
	p.insert(10)
	p.tool("pg_basebackup", "--pgdata="+backup, "--checkpoint=fast", "--no-sync", "-X", "none",
		"--host="+p.Config().RunDir, fmt.Sprintf("--port=%d", p.Config().Port), "--username=postgres")
	return p, archive, backup
}

func (n *node) tool(name string, args ...string) {
	n.t.Helper()
	if out, err := exec.CommandContext(n.ctx(), n.Config().Tool(name), args...).CombinedOutput(); err != nil {
		n.t.Fatalf("%s: %v: %s", name, err, out)
	}
}

// archiveAll waits until everything up to now is in the archive.
func (n *node) archiveAll(archive string) {
	n.t.Helper()
	n.sql("SELECT pg_create_restore_point('archived')") // an empty segment isn't switched
	file := n.sql("SELECT pg_walfile_name(pg_switch_wal())")
	n.eventually("archives "+file, func() error {
		_, err := os.Stat(filepath.Join(archive, file))
		return err
	})
}

func TestAClusterIsRestoredToAPointByAMethod(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	origin, archive, backup := archived(t)
	origin.sql("SELECT pg_create_restore_point('before')")
	origin.sql("DROP TABLE t")
	origin.archiveAll(archive)
	n := emptyNode(t, "a").with(func(c *pgmgr.Config) {
		c.Superuser = pgmgr.Credentials{Username: "boss", Password: "s3cret"}
		c.Parameters["log_statement"] = "all"
		c.Bootstrap = pgmgr.Method{
			Name: "copy", Command: shellScript(t, `echo "$@" > `+archive+`/arguments; cp -a `+backup+`/. "`+c.DataDir+`"`),
			Args:         []string{"--from=b"},
			RecoveryConf: map[string]string{"restore_command": "cp " + archive + "/%f %p", "recovery_target_name": "before"},
		}
	})
	n.must("bootstrap", n.Bootstrap(n.ctx()))
	if got, err := os.ReadFile(filepath.Join(archive,
		"arguments")); err != nil || string(got) != "--scope=test --datadir="+n.Config().DataDir+" --from=b\n" {
		t.Errorf("the method's arguments: %s, %v", got, err)
	}
	if st := n.observe(); st.Data.Content != events.DataEmpty || st.Running {
		t.Errorf("before its first start the cluster is observed as %+v", st)
	}
	n.startPrimary()
	n.must("create roles", n.PostBootstrap(n.ctx()))
	if got := n.sql("SELECT count(*) FROM t"); got != "10" {
		t.Errorf("%s rows came back", got)
	}
	if st := n.observe(); st.Timeline != 2 || st.Data.Content != events.DataCluster {
		t.Errorf("the restored cluster is observed as %+v", st)
	}
	n.wantNoSecrets()
}

// A method may leave a cluster that was shut down, one that crashed, or a backup with its own recovery settings. Each
// gets its own timeline if it needs recovery at all.
func TestWhatAMethodLeavesIsMadeAPrimarysDirectory(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	origin, archive, backup := archived(t)
	origin.insert(5)
	origin.archiveAll(archive)
	wishes := "restore_command = 'cp " + archive + "/%%f %%p'\n"
	for _, c := range []struct {
		name, script string
		keep         bool
		rows         string
		timeline     events.Timeline
	}{
		{
			"recovery.signal and auto.conf",
			"cp -a " + backup + "/. $D; printf \"" + wishes + "\" >>$D/postgresql.auto.conf; touch $D/recovery.signal", true, "15", 2,
		},
		{
			"standby.signal", "cp -a " + backup + "/. $D; printf \"" + wishes + "\" >>$D/postgresql.auto.conf; touch $D/standby.signal",
			true, "15", 2,
		},
		{"recovery.conf", "cp -a " + backup + "/. $D; printf \"" + wishes + "\" >$D/recovery.conf", true, "15", 2},
		{"a server left running", "$B/initdb -D $D -U postgres --no-sync >&2; $B/pg_ctl -D $D -o \"-c listen_addresses= -c " +
			"dynamic_shared_memory_type=mmap -k $S\" -l $D/log -w start >&2", false, "0", 1},
		{"initdb", "$B/initdb -D $D -U postgres --no-sync >&2", false, "0", 1},
	} {
		n := emptyNode(t, "a").with(func(cfg *pgmgr.Config) {
			vars := "D=" + cfg.DataDir + "\nB=" + cfg.BinDir + "\nS=" + pgtest.SocketDir(t) + "\n"
			cfg.Bootstrap = pgmgr.Method{Name: "m", Command: shellScript(t, vars+c.script), NoParams: true, KeepRecoveryConf: c.keep}
		})
		n.must("bootstrap from "+c.name, n.Bootstrap(n.ctx()))
		n.startPrimary()
		n.sql("CREATE TABLE IF NOT EXISTS t (i int)")
		if got := n.sql("SELECT count(*) FROM t"); got != c.rows {
			t.Errorf("%s: %s rows, want %s", c.name, got, c.rows)
		}
		if st := n.observe(); st.Timeline != c.timeline {
			t.Errorf("%s: timeline %d, want %d", c.name, st.Timeline, c.timeline)
		}
		n.stop()
	}
}

// An observer that saw it would have the keeper take charge of it.
func TestAServerThatAMethodRunsIsNotObserved(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	n := emptyNode(t, "a")
	dir := pgtest.SocketDir(t)
	n.with(func(c *pgmgr.Config) {
		start := "B=" + c.BinDir + "\nD=" + c.DataDir + "\nS=" + dir + `
			$B/initdb -D $D -U postgres --no-sync
			$B/pg_ctl -D $D -o "-c listen_addresses= -c dynamic_shared_memory_type=mmap -k $S" -l $S/log -w start
			touch $S/up
			until test -e $S/seen; do :; done`
		c.Bootstrap = pgmgr.Method{Name: "m", Command: shellScript(t, start)}
	})
	ended := make(chan error, 1)
	go func() { ended <- n.Bootstrap(n.ctx()) }()
	n.eventually("has a server in its data directory", func() error {
		_, err := os.Stat(dir + "/up")
		return err
	})
	if st := n.observe(); st.Running || st.Data.Content != events.DataEmpty {
		t.Errorf("while the method is at work: %+v", st)
	}
	n.must("let it end", os.WriteFile(dir+"/seen", nil, 0o600))
	n.must("bootstrap", <-ended)
}

// The agent may be asked to shut down while a restored cluster recovers, and restore_command may hang.
func TestARecoveryThatIsCutShortIsBegunAnew(t *testing.T) {
	t.Parallel()
	_, archive, backup := archived(t)
	n := emptyNode(t, "a")
	hangs := filepath.Join(archive, "hangs")
	n.with(func(c *pgmgr.Config) {
		c.Bootstrap = pgmgr.Method{
			Name: "m", Command: shellScript(t, "cp -a "+backup+"/. "+c.DataDir), NoParams: true,
			RecoveryConf: map[string]string{
				"restore_command": "test -e " + hangs + " || { touch " + hangs + "; sleep 1000; }; cp " + archive + "/%f %p",
			},
		}
	})
	if err := n.cancelWhen(hangs, n.Bootstrap); err == nil {
		t.Fatal("it was not cut short")
	}
	n.must("bootstrap again", n.Bootstrap(n.ctx()))
	n.startPrimary()
	if got := n.sql("SELECT count(*) FROM t"); got != "10" {
		t.Errorf("%s rows came back", got)
	}
}

func TestAFailedMethodLeavesItsDataAside(t *testing.T) {
	t.Parallel()
	n := emptyNode(t, "a")
	data := n.Config().DataDir
	n.with(func(c *pgmgr.Config) {
		c.Bootstrap = pgmgr.Method{Name: "m", Command: shellScript(t, "touch "+data+"/half; echo no such backup >&2; exit 3")}
	})
	for range 2 { // the second one takes the first one's place
		err := n.Bootstrap(n.ctx())
		n.wantClass("bootstrap", err, pgmgr.ErrUnavailable)
		if !strings.Contains(err.Error(), "method m: ") || !strings.Contains(err.Error(), "exit status 3: no such backup") {
			t.Errorf("the error doesn't tell: %v", err)
		}
		if st := n.observe(); st.Data.Content != events.DataEmpty || !disk.Exists(data+pgmgr.FailedEnd+"/half") {
			t.Errorf("afterwards: %+v", st.Data)
		}
	}
	parent := filepath.Dir(data)
	n.must("forbid renaming", errors.Join(os.WriteFile(data+"/half", nil, 0o600), os.Chmod(parent, 0o500),
		n.Mark(pgmgr.VerbMethod)))
	err := n.Bootstrap(n.ctx())
	n.wantClass("bootstrap where nothing can be renamed", err, pgmgr.ErrUnavailable)
	if disk.Exists(data+"/half") || !disk.Exists(n.Config().RunDir+"/failed/half") {
		t.Errorf("the data was not moved to the run directory: %v", err)
	}
	n.must("allow renaming", os.Chmod(parent, 0o700))
	n.with(func(c *pgmgr.Config) { c.Bootstrap.Command = shellScript(t, "touch "+data+"/PG_VERSION") })
	n.wantClass("bootstrap by a script that does nothing", n.Bootstrap(n.ctx()), pgmgr.ErrBroken)
	n.with(func(c *pgmgr.Config) { c.Bootstrap.Command = "" })
	n.wantClass("bootstrap by a method without a command", n.Bootstrap(n.ctx()), pgmgr.ErrBroken)
}

// The methods are tried in order, and the output of one that fails is logged.
func TestAReplicaIsMadeByTheFirstMethodThatWorks(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	p, archive, backup := archived(t)
	p.archiveAll(archive)
	p.insert(5)
	told := filepath.Join(archive, "told")
	r := emptyNode(t, "r")
	data := r.Config().DataDir
	r.with(func(c *pgmgr.Config) {
		c.Replication = pgmgr.Credentials{Username: "postgres", Password: "un used"}
		c.RecoveryConf = map[string]string{"restore_command": "cp " + archive + "/%f %p"}
		c.Copies = []pgmgr.Method{
			{Name: "broken", Command: shellScript(t, "touch "+data+"/junk; yes | head -c 100000; echo the tape is torn; exit 1")},
			{Name: "stranger", Command: shellScript(t, c.BinDir+"/initdb -U postgres --no-sync -D "+data)},
			{
				Name: "fetch", Command: shellScript(t, `printf '%s\n' "$@" "$(cat $PGPASSFILE)" >`+told+"; cp -a "+backup+"/. "+data),
				Args: []string{"--jobs=2"},
			},
			{Name: "basebackup"},
		}
	})
	r.must("clone", r.Clone(r.ctx(), p.upstream(), pgmgr.CloneOptions{}))
	r.startReplica(p).awaitStreaming(p)
	if got := r.sql("SELECT count(*) FROM t"); got != "15" {
		t.Errorf("%s rows", got)
	}
	said, err := os.ReadFile(told)
	want := fmt.Sprintf("--jobs=2\n--scope=test\n--role=replica\n--datadir=%s\n--connstring=dbname=postgres user=postgres passfile=", data)
	if err != nil || !strings.HasPrefix(string(said), want) ||
		!strings.HasSuffix(string(said), fmt.Sprintf("\n127.0.0.1:%d:*:postgres:un used\n", p.Config().Port)) {
		t.Errorf("the method was told %q, %v; want %q", said, err, want)
	}
	for _, line := range []string{"the tape is torn", "the cluster's is"} {
		if !strings.Contains(r.logs.String(), line) {
			t.Errorf("the log lacks %q", line)
		}
	}
	if strings.Contains(r.logs.String(), "method=basebackup") {
		t.Error("the last way was tried although one before it worked")
	}
}

func TestABackupFromDiscardedWALIsNoReplica(t *testing.T) {
	t.Parallel()
	p, _, early := archived(t)
	next := emptyNode(t, "next")
	next.must("clone", next.Clone(next.ctx(), p.upstream(), pgmgr.CloneOptions{}))
	next.startReplica(p).awaitStreaming(p)
	next.promote()
	p.insert(5)
	late := pgtest.EmptyDataDir(t)
	p.tool("pg_basebackup", "--pgdata="+late, "--checkpoint=fast", "--no-sync", "-X", "none",
		"--host="+p.Config().RunDir, fmt.Sprintf("--port=%d", p.Config().Port), "--username=postgres")
	r := emptyNode(t, "r")
	r.with(func(c *pgmgr.Config) {
		c.Copies = []pgmgr.Method{
			{Name: "late", Command: shellScript(t, "cp -a "+late+"/. "+c.DataDir)},
			{Name: "early", Command: shellScript(t, "cp -a "+early+"/. "+c.DataDir)},
		}
	})
	r.must("clone", r.Clone(r.ctx(), next.upstream(), pgmgr.CloneOptions{}))
	if log := r.logs.String(); strings.Count(log, "not in the history of next") != 1 || !strings.Contains(log, "next=early") {
		t.Errorf("only the later backup is to be refused:\n%s", log)
	}
}

// While there is no leader, only a method with no_leader creates a replica, and the data must be of the right cluster.
func TestAReplicaIsRestoredWithoutALeader(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	p, archive, backup := archived(t)
	p.insert(5)
	p.archiveAll(archive)
	cluster := events.SystemID(p.sql("SELECT system_identifier FROM pg_control_system()"))
	p.stop()
	r := emptyNode(t, "r")
	r.with(func(c *pgmgr.Config) {
		c.RecoveryConf = map[string]string{"restore_command": "cp " + archive + "/%f %p"}
		c.Copies = []pgmgr.Method{{Name: "basebackup"}, {Name: "copy", Command: "/bin/false"}}
	})
	r.wantClass("restore without a method for it", r.Restore(r.ctx(), cluster), pgmgr.ErrRefused)
	told := filepath.Join(archive, "told")
	fetch := pgmgr.Method{
		Name: "fetch", Command: shellScript(t, `printf '%s\n' "$@" >`+told+"; cp -a "+backup+"/. "+r.Config().DataDir), NoLeader: true,
	}
	r.with(func(c *pgmgr.Config) { c.Copies = append(c.Copies, fetch) })
	r.wantClass("restore another cluster's backup", r.Restore(r.ctx(), "7000000000000000000"), pgmgr.ErrUnavailable)
	r.must("restore", r.Restore(r.ctx(), cluster))
	r.must("start", r.Start(r.ctx(), pgmgr.StartOptions{Standby: true}))
	if got := r.sql("SELECT count(*) FROM t"); got != "15" {
		t.Errorf("%s rows", got)
	}
	if said, err := os.ReadFile(told); err != nil || !strings.HasSuffix(string(said), "--connstring=\n") {
		t.Errorf("the method was told %q, %v", said, err)
	}
	r.wantClass("restore over data", r.Restore(r.ctx(), cluster), pgmgr.ErrRefused)
}

// A standby cluster may be created from a backup because the remote is lost.
func TestAStandbyClusterIsSeededWhileTheRemoteIsDown(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	p, archive, backup := archived(t)
	remote, told := p.upstream(), filepath.Join(archive, "told")
	p.stop()
	for _, remote := range []events.Upstream{remote, remote.Or("localhost", remote.Port)} {
		r := emptyNode(t, "r").with(func(c *pgmgr.Config) { c.Standby = &pgmgr.StandbyCluster{Copies: []pgmgr.Method{{Name: "basebackup"}}} })
		r.wantClass("copy it by pg_basebackup", r.Seed(r.ctx(), remote, ""), pgmgr.ErrUnavailable)
		r.with(func(c *pgmgr.Config) {
			fetch := pgmgr.Method{Name: "fetch", Command: shellScript(t, `echo "$@" >`+told+"; cp -a "+backup+"/. "+c.DataDir)}
			c.Standby = &pgmgr.StandbyCluster{Copies: []pgmgr.Method{{Name: "basebackup"}, fetch}}
		})
		r.wantClass("restore without a host", r.Seed(r.ctx(), events.Upstream{}, ""), pgmgr.ErrUnavailable)
		r.wantClass("restore another cluster's backup", r.Seed(r.ctx(), remote, "7000000000000000000"), pgmgr.ErrUnavailable)
		r.must("restore", r.Seed(r.ctx(), remote, ""))
		if said, err := os.ReadFile(told); err != nil || !strings.Contains(string(said), fmt.Sprintf("port=%d", remote.Port)) {
			t.Errorf("the method was told %q, %v", said, err)
		}
	}
}

// A member's own method may have a backup from when its site led, which could never follow the remote.
func TestAStandbyClusterUsesOnlyItsOwnMethods(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	p := newNode(t, "p").startPrimary()
	ran := p.short("ran")
	r := emptyNode(t, "r").with(func(c *pgmgr.Config) {
		c.Copies = []pgmgr.Method{{Name: "own", Command: shellScript(t, "touch "+ran+"; exit 1")}}
		c.Standby = &pgmgr.StandbyCluster{Copies: []pgmgr.Method{{Name: "broken", Command: "false"}}}
	})
	r.wantClass("copy by a method that fails", r.Clone(r.ctx(), p.upstream(), pgmgr.CloneOptions{}), pgmgr.ErrUnavailable)
	r.with(func(c *pgmgr.Config) { c.Standby = &pgmgr.StandbyCluster{} })
	r.must("copy by the default method", r.Clone(r.ctx(), p.upstream(), pgmgr.CloneOptions{}))
	if _, err := os.Stat(ran); err == nil {
		t.Error("the member's own method has run")
	}
}

// With keep_data a method finds the existing data, including what a failed attempt left. A base backup after it starts
// with an empty directory.
func TestAMethodMayKeepTheData(t *testing.T) {
	t.Parallel()
	p := newNode(t, "p").startPrimary()
	r := replicaOf(t, "r", p)
	r.kill()
	data := r.Config().DataDir
	r.with(func(c *pgmgr.Config) {
		c.Copies = []pgmgr.Method{{
			Name: "delta", Command: shellScript(t,
				"test ! -e "+data+"/postmaster.pid || exit 38; "+
					"test -s "+data+"/global/pg_control; echo x >>"+data+"/tries; test $(wc -l <"+data+"/tries) = 2"), KeepData: true,
		}}
	})
	r.wantClass("clone over a cluster", r.Clone(r.ctx(), p.upstream(), pgmgr.CloneOptions{}), pgmgr.ErrRefused)
	r.wantClass("the first try", r.Clone(r.ctx(), p.upstream(), pgmgr.CloneOptions{Replace: true}), pgmgr.ErrUnavailable)
	if st := r.observe(); st.Data.Content != events.DataEmpty {
		t.Errorf("after a failure the data directory counts as %+v", st.Data)
	}
	var result events.Result
	r.must("the second try", r.Clone(pgmgr.RecordChoices(r.ctx(), &result), p.upstream(), pgmgr.CloneOptions{}))
	if result.Method != "delta" {
		t.Errorf("the copy is ascribed to %q", result.Method)
	}
	r.startReplica(p).awaitStreaming(p)
	r.stop()
	r.with(func(c *pgmgr.Config) {
		c.Copies = []pgmgr.Method{{Name: "delta", Command: "false", KeepData: true}, {Name: "basebackup"}}
	})
	r.must("clone after it", r.Clone(r.ctx(), p.upstream(), pgmgr.CloneOptions{Replace: true}))
	if disk.Exists(filepath.Join(data, "tries")) {
		t.Error("base backup was not given an empty directory")
	}
	r.startReplica(p).awaitStreaming(p)
}

// What a killed agent's method left running is killed before anything else writes to the directory.
func TestALeftoverMethodIsEnded(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	n := emptyNode(t, "a")
	lock, err := n.LockMethod(n.ctx())
	n.must("take the lock", err)
	cmd := exec.Command("sleep", "1000")
	cmd.ExtraFiles = []*os.File{lock}
	if err := errors.Join(cmd.Start(), lock.Close()); err != nil {
		t.Fatal(err)
	}
	n.must("bootstrap", n.Bootstrap(n.ctx()))
	if err := cmd.Wait(); err == nil || !strings.Contains(err.Error(), "killed") {
		t.Errorf("the leftover ended with %v", err)
	}
}

func TestANewClusterBeginsWithTheOperatorsUsersAndScript(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	n := secured(t, "a")
	data, out := n.Config().DataDir, filepath.Join(pgtest.SocketDir(t), "out")
	n.with(func(c *pgmgr.Config) {
		c.PostBootstrap = shellScript(t, c.BinDir+`/psql -XAtw "$2" -c "INSERT INTO t VALUES (1)"`) + " first"
		c.Users = []pgmgr.User{
			{Login: pgmgr.Credentials{Username: "App", Password: "s3cret-app"}, Options: []string{"createdb", "connection limit 5"}},
			{Login: pgmgr.Credentials{Username: "boss"}, Options: []string{"nologin"}},
		}
	})
	n.must("bootstrap", n.Bootstrap(n.ctx()))
	n.startPrimary()
	err := n.PostBootstrap(n.ctx())
	n.wantClass("a script that fails", err, pgmgr.ErrUnavailable)
	if !strings.Contains(err.Error(), `relation "t" does not exist`) {
		t.Errorf("the error doesn't tell: %v", err)
	}
	if st := n.observe(); st.Running || st.Data.Content != events.DataEmpty {
		t.Errorf("after it the cluster counts as %+v", st)
	}
	n.with(func(c *pgmgr.Config) {
		c.PostBootstrap = shellScript(t,
			c.BinDir+`/psql -XAtw "$1" -c "CREATE TABLE t AS SELECT current_user, current_setting('synchronous_commit')"; echo x >>`+out)
	})
	n.must("bootstrap again", n.Bootstrap(n.ctx()))
	if !disk.Exists(filepath.Join(data+pgmgr.FailedEnd, "PG_VERSION")) {
		t.Error("the failed cluster isn't aside")
	}
	n.startPrimary()
	for range 2 {
		n.must("create roles", n.PostBootstrap(n.ctx()))
	}
	if said, err := os.ReadFile(out); err != nil || string(said) != "x\n" {
		t.Errorf("the script ran %q, %v", said, err)
	}
	n.stop()
	if !disk.Exists(pgmgr.PostBootstrapNote(n.Config())) {
		t.Error("nothing says that the script has succeeded")
	}
	n.must("remove the cluster", n.RemoveDataDir(n.ctx()))
	n.must("bootstrap once more", n.Bootstrap(n.ctx()))
	n.startPrimary()
	n.must("create roles", n.PostBootstrap(n.ctx()))
	if said, err := os.ReadFile(out); err != nil || string(said) != "x\nx\n" {
		t.Errorf("for a second cluster the script ran %q, %v", said, err)
	}
	if got := n.sql("SELECT current_user || current_setting FROM t") +
		n.sql("SELECT rolcreatedb::text || rolcanlogin || rolconnlimit FROM pg_roles WHERE rolname = 'App'") +
		n.sql("SELECT rolcanlogin FROM pg_roles WHERE rolname = 'boss'"); got != "bosslocaltruetrue5t" {
		t.Error(got)
	}
	n.wantNoSecrets()
}

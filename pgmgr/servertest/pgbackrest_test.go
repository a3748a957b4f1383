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
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// backRest is a repository on a local path, and a member's configuration of pgBackRest.
type backRest struct {
	*testing.T
	executable, repo string
}

// conf writes the configuration for one member, and returns the command that calls pgBackRest with it.
func (b backRest) conf(n *node) string {
	b.Helper()
	dir := pgtest.SocketDir(b.T)
	text := fmt.Sprintf("[global]\nrepo1-path=%s\nlog-path=%s\nlock-path=%s\nstart-fast=y\nlog-level-console=info\nrepo1-bundle=y\n"+
		"compress-level=1\n\n[shop]\npg1-path=%s\npg1-port=%d\npg1-socket-path=%s\npg1-user=postgres\n",
		b.repo, dir, dir, n.Config().DataDir, n.Config().Port, n.Config().RunDir)
	file := filepath.Join(dir, "pgbackrest.conf")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		b.Fatal(err)
	}
	return b.executable + " --config=" + file + " --stanza=shop"
}

// backedUp is a primary that archives its WAL with pgBackRest and has a full backup.
func backedUp(t *testing.T) (*node, backRest) {
	t.Helper()
	b := backRest{t, pgtest.Tool(t, "pgbackrest", "/usr/bin/pgbackrest"), pgtest.EmptyDataDir(t)}
	p := newNode(t, "p")
	call := b.conf(p)
	p.param("archive_mode", "on")
	p.param("archive_command", call+" archive-push %p")
	p.startPrimary()
	p.insert(10)
	for _, command := range []string{"stanza-create", "backup"} {
		if out, err := exec.CommandContext(p.ctx(), "sh", "-c", call+" "+command).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", command, err, out)
		}
	}
	return p, b
}

func TestAReplicaIsMadeFromAPgBackRestBackup(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	p, b := backedUp(t)
	p.insert(5)
	r := emptyNode(t, "r")
	r.with(func(c *pgmgr.Config) {
		call := b.conf(r)
		c.RecoveryConf = map[string]string{"restore_command": call + ` archive-get %f "%p"`}
		c.Copies = []pgmgr.Method{{Name: "pgbackrest", Command: call + " --delta restore", NoParams: true, KeepData: true}}
	})
	r.must("remove the directory", os.RemoveAll(r.Config().DataDir))
	for _, state := range []string{"no directory", "an old copy"} {
		r.must("clone into "+state, r.Clone(r.ctx(), p.upstream(), pgmgr.CloneOptions{Replace: true}))
		r.startReplica(p).awaitStreaming(p)
		if got := r.sql("SELECT count(*) FROM t"); got != "15" {
			t.Errorf("into %s: %s rows", state, got)
		}
		r.stop()
	}
}

func TestAClusterIsRestoredToATimeByPgBackRest(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	p, b := backedUp(t)
	p.insert(5)
	second := p.sql("SELECT date_trunc('second', clock_timestamp())") // pgBackRest knows a backup's end by that
	var at string
	p.eventually("enters the next second", func() error {
		if at = p.sql("SELECT clock_timestamp()"); p.sql("SELECT date_trunc('second', '"+at+"'::timestamptz) > '"+second+"'") != "t" {
			return errors.New("not yet")
		}
		return nil
	})
	p.sql("DROP TABLE t")
	p.sql("SELECT pg_switch_wal()")
	p.stop() // ends when everything is archived
	n := emptyNode(t, "n")
	n.with(func(c *pgmgr.Config) {
		call := b.conf(n)
		c.Parameters["archive_mode"], c.Parameters["archive_command"] = "on", call+" archive-push %p"
		c.Bootstrap = pgmgr.Method{
			Name: "pgbackrest", Command: call + ` --type=time --target="` + at + `" restore`, NoParams: true, KeepRecoveryConf: true,
		}
	})
	n.must("remove the directory", os.RemoveAll(n.Config().DataDir))
	n.must("bootstrap", n.Bootstrap(n.ctx()))
	n.startPrimary()
	n.must("create roles", n.PostBootstrap(n.ctx()))
	if got := n.sql("SELECT count(*) FROM t"); got != "15" {
		t.Errorf("%s rows came back", got)
	}
	if st := n.observe(); st.Timeline != 2 || st.Data.Content != events.DataCluster {
		t.Errorf("the restored cluster is observed as %+v", st)
	}
	n.eventually("archives its new history", func() error {
		_, err := os.Stat(filepath.Join(b.repo, "archive/shop", "15-1", "00000002.history"))
		return err
	})
}

// The archive has the abandoned timeline's whole segment at the fork, and gets the new timeline's only when that is full.
func TestAReplicaFromABackupReplaysNothingThatARestoreHasAbandoned(t *testing.T) {
	testset.OnlyAll(t)
	p, b := backedUp(t)
	method := func(n *node) {
		n.with(func(c *pgmgr.Config) {
			call := b.conf(n)
			c.RecoveryConf = map[string]string{"restore_command": call + ` archive-get %f "%p"`}
			c.Copies = []pgmgr.Method{{Name: "pgbackrest", Command: call + " --delta restore", NoParams: true, KeepData: true}, {Name: "basebackup"}}
		})
	}
	method(p)
	p.sql("CREATE TABLE diary (letter text); INSERT INTO diary VALUES ('a')")
	p.sql("SELECT pg_create_restore_point('good')")
	p.sql("INSERT INTO diary VALUES ('b')")
	p.stop()
	p.must("shelve", p.Shelve(p.ctx(), ""))
	o := events.RestoreOptions{By: "name", Target: "good"}
	o.OldData, _ = p.Shelf("")
	_, err := p.RestoreBackup(p.ctx(), "new", o, &pgmgr.Gauge{})
	p.must("restore", err)
	p.startPrimary().eventually("archives its new history", func() error {
		return wants(p.sql("SELECT last_archived_wal FROM pg_stat_archiver"), "00000002.history")
	})
	for _, fromBackup := range []bool{false, true} { // pg_basebackup has the segment archived
		r := emptyNode(t, "r")
		method(r)
		r.must("clone", r.Clone(r.ctx(), p.upstream(), pgmgr.CloneOptions{}))
		label, err := os.ReadFile(r.Config().DataPath(pgmgr.BackupLabel))
		r.must("read the label", err)
		if got := r.startReplica(p).sql(wholeDiary); got == "ab" {
			t.Fatal("the replica has the abandoned commit")
		}
		r.awaitStreaming(p)
		r.awaitReplayed(p)
		if got := r.sql(wholeDiary); got != "a" || strings.Contains(string(label), "pgBackRest") != fromBackup {
			t.Errorf("the replica has %q, from %s", got, label)
		}
		r.stop()
		p.archiveSettles()
	}
}

package servertest

import (
	"net"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgtest"
	"github.com/pgregent/regent/pgmgr/restore"
)

// restoresFrom gives a member a method that copies the backup.
func (n *node) restoresFrom(backup, archive string) {
	n.t.Helper()
	method := n.short("method")
	n.must("write the method",
		os.WriteFile(method, []byte("#!/bin/sh\nfor a; do case $a in --datadir=*) cp -a "+backup+"/. \"${a#*=}\";; esac; done\n"), 0o700))
	n.with(func(c *pgmgr.Config) {
		c.Bootstrap, c.RecoveryConf = pgmgr.Method{Name: "cp", Command: method}, map[string]string{"restore_command": "cp " + archive + "/%f %p"}
	})
}

func TestARestoreIgnoresATimelineThatTheClusterNeverHad(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	p.restoresFrom(backup, archive)
	otherTimeline := replicaOf(t, "stray", p)
	if f := p.CheckRestore(p.ctx(), events.RestoreOptions{}, true); len(f.Problems) > 0 {
		t.Fatal(f.Problems)
	}
	p.insert(1)
	otherTimeline.awaitReplayed(p)
	streaming := otherTimeline.ReadOwn(p.ctx(), events.RestoreOptions{})
	otherTimeline.stop()
	if stopped := otherTimeline.ReadOwn(p.ctx(), events.RestoreOptions{}); !streaming.Current || stopped.Current {
		t.Errorf("only a standby that streams knows the cluster's timeline: %+v, %+v", streaming, stopped)
	}
	otherTimeline.param("archive_mode", "on")
	otherTimeline.param("archive_command", "cp %p "+archive+"/%f")
	otherTimeline.must("start", otherTimeline.Start(otherTimeline.ctx(), pgmgr.StartOptions{Standby: true}))
	otherTimeline.promote()
	for _, n := range []*node{otherTimeline, p} {
		n.sql("CREATE TABLE whose AS SELECT text " + pgconf.QuoteLiteral(n.name))
		n.sql("SELECT pg_create_restore_point('mark')")
		n.archiveAll(archive)
	}
	for timeline, whose := range map[string]string{"": "origin", "1": "origin", "latest": "stray", "2": "stray"} {
		o := events.RestoreOptions{By: "name", Target: "mark", Timeline: timeline}
		f := p.CheckRestore(p.ctx(), o, true)
		dir, cfg := pgtest.SocketDir(t)+"/copy", p.Config()
		t.Cleanup(func() { pgtest.KillIn(t, dir+"/data") })
		server, err := restore.RestoreInto(p.ctx(), cfg, restore.SideRestore{RestoreOptions: o, Dir: dir, Port: cfg.Port%65535 + 1},
			&pgmgr.Gauge{}, p.Log)
		p.must("restore", err)
		side := &node{t: t, name: "copy", member: withoutKeeper(pgmgr.Config{DataDir: server.DataDir, LocalHost: server.SocketDir,
			Port: cfg.Port%65535 + 1, Superuser: cfg.Superuser})}
		if got := side.sql("TABLE whose"); got != whose {
			t.Errorf("timeline %q has the table of %s", timeline, got)
		}
		for _, notes := range [][]string{f.Notes, {server.Notes}} {
			if strings.Contains(strings.Join(notes, ""), "timeline 2 is not the cluster's") != (timeline == "") {
				t.Errorf("timeline %q: %q", timeline, notes)
			}
		}
		if len(f.Problems) > 0 || server.Gap != "" {
			t.Errorf("timeline %q: %q, %q", timeline, f.Problems, server.Gap)
		}
		p.tool("pg_ctl", "stop", "-D", server.DataDir)
	}
}

// What a subscription confirms to its publisher is missing from the old data after --revert.
func TestARestoreRunsNoSubscriptionBeforeItsDataCounts(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	p.restoresFrom(backup, archive)
	publisher, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	p.must("listen", err)
	var calls atomic.Int64
	ended := make(chan struct{})
	p.sql("CREATE SUBSCRIPTION feed CONNECTION 'host=127.0.0.1 port=" +
		strconv.Itoa(publisher.Addr().(*net.TCPAddr).Port) + "' PUBLICATION p WITH (connect = false)")
	p.param("max_logical_replication_workers", "0")
	p.stop()
	p.startPrimary().sql("ALTER SUBSCRIPTION feed ENABLE")
	p.archiveAll(archive)
	p.stop()
	p.param("max_logical_replication_workers", "4")
	go func() {
		defer close(ended)
		for conn, err := publisher.Accept(); err == nil; conn, err = publisher.Accept() {
			calls.Add(1)
			_ = conn.Close() // nothing was written
		}
	}()
	p.must("shelve", p.Shelve(p.ctx(), ""))
	_, err = p.RestoreBackup(p.ctx(), "new", events.RestoreOptions{}, &pgmgr.Gauge{})
	p.must("restore", err)
	p.must("close", publisher.Close())
	<-ended
	if calls.Load() > 0 {
		t.Errorf("the subscription has called its publisher %d times", calls.Load())
	}
}

func TestPgBackRestIgnoresTheTimelineAndTheBackupOfATestRestore(t *testing.T) {
	testset.OnlyAll(t)
	s := newShop(t, "")
	s.backRest("stanza-create", "backup")
	d, cfg := &diary{node: s.node}, s.Config()
	d.sql("CREATE TABLE diary (letter text)")
	d.write("a")
	d.archiveSettles()
	o := restore.SideRestore{Dir: pgtest.SocketDir(t), Port: cfg.Port%65535 + 1}
	t.Cleanup(func() { pgtest.KillIn(t, o.Dir+"/data") })
	server, err := restore.RestoreInto(d.ctx(), cfg, o, &pgmgr.Gauge{}, d.Log)
	d.must("restore beside", err)
	stray := s
	stray.call += " --pg1-path=" + server.DataDir
	d.tool("pg_ctl", "restart", "-D", server.DataDir, "-l", server.LogFile,
		"-o", "-c archive_mode=on -c archive_command='"+stray.call+" archive-push %p'")
	stray.backRest("archive-push "+server.DataDir+"/pg_wal/00000002.history",
		"backup --type=full --pg1-socket-path="+server.SocketDir+" --pg1-port="+strconv.Itoa(o.Port))
	d.tool("pg_ctl", "stop", "-D", server.DataDir)
	d.write("b")
	lsn := d.sql("SELECT pg_current_wal_insert_lsn()")
	d.sql("SELECT pg_create_restore_point('at the LSN')")
	d.write("c")
	said := d.restore(events.RestoreOptions{By: "lsn", Target: lsn, Args: []string{"--target-exclusive"}}, "ab")
	wantFinding(t, said, "timeline 2 is not the cluster's")
	wantFinding(t, said, "(before LSN "+lsn+"); timeline 3 begins")
}

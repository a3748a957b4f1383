package servertest

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgtest"
	"github.com/pgregent/regent/pgmgr/restore"
)

// outage is a line of shell that makes a directory unreadable for two seconds, when a file is first asked for.
func outage(t *testing.T, dir, file string) (line string, happened func() bool) {
	once := pgtest.SocketDir(t) + "/once"
	return `case "$*" in *` + file + `*) mkdir ` + once + ` 2>/dev/null && chmod 0 ` + dir + ` && { (sleep 2; chmod 700 ` + dir +
		`) >/dev/null 2>&1 & };; esac`, func() bool { return disk.Exists(once) }
}

// threeSegments archives a row in each, and returns the last. No later segment shows that a recovery without it is short.
func (n *node) threeSegments(settle func()) (last string) {
	n.sql("CREATE TABLE orders (id int)")
	for i := range 3 {
		n.sql("INSERT INTO orders VALUES (" + strconv.Itoa(i) + ")")
		last = n.sql("SELECT pg_walfile_name(pg_current_wal_insert_lsn())")
		settle()
	}
	return last
}

func TestAnErrorOfTheArchiveIsNotItsEnd(t *testing.T) {
	testset.OnlyAll(t)
	// Each way of restoring returns the number of rows that it has brought back.
	ways := map[string]func(t *testing.T, configure func(*node)) string{
		"in place": func(t *testing.T, configure func(*node)) string {
			n := emptyNode(t, "n")
			configure(n)
			made, err := n.RestoreBackup(n.ctx(), "new", events.RestoreOptions{}, &pgmgr.Gauge{})
			n.must("restore", err)
			return made.Gap + n.startPrimary().sql("SELECT count(*) FROM orders")
		},
		"on a new host": func(t *testing.T, configure func(*node)) string {
			n := emptyNode(t, "n")
			configure(n)
			n.must("bootstrap", n.Bootstrap(n.ctx()))
			return n.startPrimary().sql("SELECT count(*) FROM orders")
		},
	}
	try := func(t *testing.T, dir, last, command string, method func(n *node, script string) pgmgr.Method) {
		for name, way := range ways {
			t.Run(name, func(t *testing.T) {
				line, happened := outage(t, dir, last)
				script := pgtest.SocketDir(t) + "/" + filepath.Base(command)
				if err := os.WriteFile(script, []byte("#!/bin/sh\n"+line+"\nexec "+command+` "$@"`), 0o700); err != nil {
					t.Fatal(err)
				}
				got := way(t, func(n *node) { n.with(func(c *pgmgr.Config) { c.Bootstrap = method(n, script) }) })
				if got != "3" || !happened() {
					t.Errorf("restored %q of 3 rows; the archive has failed: %t", got, happened())
				}
			})
		}
	}
	t.Run("cp", func(t *testing.T) {
		p, archive, backup := archived(t)
		last := p.threeSegments(func() { p.archiveAll(archive) })
		try(t, archive, last, "/bin/cp", func(n *node, script string) pgmgr.Method {
			return pgmgr.Method{Name: "cp", Command: "cp -a " + backup + "/. " + n.Config().DataDir, NoParams: true,
				RecoveryConf: map[string]string{"restore_command": script + " " + archive + "/%f %p"}}
		})
	})
	t.Run("pgBackRest", func(t *testing.T) {
		p, b := backedUp(t)
		last := p.threeSegments(p.archiveSettles)
		try(t, b.repo, last, b.executable, func(n *node, script string) pgmgr.Method {
			return pgmgr.Method{Name: "source", Command: b.conf(n) + " --cmd=" + script + " restore", NoParams: true, KeepRecoveryConf: true}
		})
	})
}

func TestACopyThatEndsAtAGapIsRemovedUnlessThatIsAccepted(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	p.restoresFrom(backup, archive)
	lost := p.threeSegments(func() { p.archiveAll(archive) })
	p.insert(1)
	p.archiveAll(archive)
	p.must("make a gap", os.Remove(archive+"/"+lost))
	o := restore.SideRestore{Dir: pgtest.SocketDir(t) + "/copy", Port: p.Config().Port%65535 + 1}
	t.Cleanup(func() { pgtest.KillIn(t, o.Dir+"/data") })
	server, err := restore.RestoreInto(p.ctx(), p.Config(), o, &pgmgr.Gauge{}, p.Log)
	if err == nil || !strings.Contains(server.Gap, lost) || disk.Exists(o.Dir) {
		t.Fatalf("%+v, %v; the directory is left: %t", server, err, disk.Exists(o.Dir))
	}
	o.AcceptGap = true
	server, err = restore.RestoreInto(p.ctx(), p.Config(), o, &pgmgr.Gauge{}, p.Log)
	p.must("restore", err)
	p.tool("pg_ctl", "stop", "-D", server.DataDir)
	wantFinding(t, []string{server.Gap}, lost)
}

// No later segment shows that the recovery is short.
func TestALastSegmentThatStaysUnreadableIsAGap(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	p, b := backedUp(t)
	last := p.threeSegments(p.archiveSettles)
	files, _ := filepath.Glob(b.repo + "/archive/shop/*/*/" + last + "-*")
	p.must("damage the segment", os.Truncate(files[0], 100))
	n := emptyNode(t, "n")
	n.with(func(c *pgmgr.Config) {
		c.Bootstrap = pgmgr.Method{Name: "source", Command: b.conf(n) + " restore", NoParams: true, KeepRecoveryConf: true}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	made, err := n.RestoreBackup(ctx, "new", events.RestoreOptions{}, &pgmgr.Gauge{})
	n.must("restore", err)
	wantFinding(t, []string{made.Gap}, "has failed for 60 s to deliver "+last)
}

func TestAFileThatCannotBeReadIsNotTakenForAMissingOne(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	last := p.threeSegments(func() { p.archiveAll(archive) })
	p.must("lock the segment", os.Chmod(archive+"/"+last, 0))
	n := emptyNode(t, "n")
	n.restoresFrom(backup, archive)
	if err := n.Bootstrap(n.ctx()); err == nil || !strings.Contains(err.Error(), last+" can't be read") {
		t.Errorf("the bootstrap has ended with %v", err)
	}
}

package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/health/doctor"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// roomy sets timings under which a busy host does not lose a lease.
func roomy(o sandbox.Options) sandbox.Options {
	o.TTL, o.LoopWait, o.RetryTimeout, o.RestartAfter = 10*time.Second, time.Second, 4*time.Second, 100*time.Millisecond
	return o
}

// dialogue runs a command that must exit with the code and print the transcript's lines in order. Parts of a line
// that are joined by " & " may come in any order.
func (l *live) dialogue(answers string, code int, transcript string, args ...string) {
	l.T.Helper()
	out, err := l.typed(l.Leader, answers, args...)
	l.T.Logf("$ regent %s\n%s", strings.Join(args, " "), out)
	if (err != nil || code != 0) && fmt.Sprint(err) != "exit status "+strconv.Itoa(code) {
		l.T.Fatalf("it ended with %v, and not with %d", err, code)
	}
	for line := range strings.Lines(transcript) {
		end := 0
		for part := range strings.SplitSeq(strings.TrimSpace(line), " & ") {
			at := strings.Index(out, part)
			if at < 0 {
				l.T.Fatalf("it doesn't say, or not in its place: %s", part)
			}
			end = max(end, at+len(part))
		}
		out = out[end:]
	}
}

func (l *live) onPrimary(statements ...string) {
	l.T.Helper()
	for _, sql := range statements {
		_, err := l.Leader.Ask(l.Ctx, sql)
		l.Must(err)
	}
}

// allAnswer waits until the cluster is whole, and every member gives that answer.
func (l *live) allAnswer(sql, want string) {
	l.T.Helper()
	l.Whole()
	for _, n := range l.Nodes() {
		l.Must(n.AwaitAnswer(l.Ctx, sql, want))
	}
	l.Await("the store knows", func() bool { return strings.Count(l.regent("", "list"), "| streaming ") == len(l.Standbys()) })
}

func (l *live) allRun(major int) {
	l.T.Helper()
	l.allAnswer("SELECT current_setting('server_version_num')::int / 10000", strconv.Itoa(major))
}

// amcheck checks the tables and indexes of all members with the pg_amcheck in bin.
func (l *live) amcheck(bin string) {
	l.T.Helper()
	l.Whole()
	l.onPrimary("CREATE EXTENSION IF NOT EXISTS amcheck")
	for _, n := range l.Nodes() {
		l.Must(n.AwaitAnswer(l.Ctx, "SELECT count(*) FROM pg_extension WHERE extname = 'amcheck'", "1"))
		if out, err := exec.CommandContext(l.Ctx, bin+"/pg_amcheck", "--heapallindexed", n.DSN()).CombinedOutput(); err != nil {
			l.T.Errorf("pg_amcheck on %s: %v\n%s", n.Name(), err, out)
		}
	}
}

func (l *live) keeps(folders int) {
	l.T.Helper()
	if found, err := filepath.Glob(filepath.Join(l.Dir(), "*", "*.kept-*")); err != nil || len(found) != folders {
		l.T.Fatalf("%d directories should be kept: %v, %v", folders, found, err)
	}
}

// underWrites calls do while a writer runs, and checks that no acknowledged row is lost.
func (l *live) underWrites(do func()) {
	l.T.Helper()
	began := time.Now()
	w, stop := l.writes(began)
	l.Must(w.Await(l.Ctx, 100, 0))
	do()
	l.Whole()
	l.Must(w.Await(l.Ctx, 20, time.Since(began)))
	stop()
	l.T.Logf("the longest time without a commit: %s", w.Log().LongestGap(0, time.Since(began)).Length())
	if l.missing(w) > 0 {
		l.T.Fatal("acknowledged rows are lost")
	}
}

// hindered returns a directory of binaries whose pg_upgrade runs a shell command after upgrading. The function then
// sets that command.
func (l *live) hindered(bin string) (dir string, then func(command string)) {
	dir = filepath.Join(l.Dir(), "bin")
	l.Must(os.Mkdir(dir, 0o700))
	programs, err := os.ReadDir(bin)
	l.Must(err)
	for _, p := range programs {
		if p.Name() != "pg_upgrade" {
			l.Must(os.Symlink(filepath.Join(bin, p.Name()), filepath.Join(dir, p.Name())))
		}
	}
	return dir, func(command string) {
		text := fmt.Sprintf("#!/bin/sh\n%s/pg_upgrade \"$@\" || exit\n[ $1 = --check ] && exit\n%s\n", bin, command)
		l.Must(os.WriteFile(filepath.Join(dir, "pg_upgrade"), []byte(text), 0o700))
	}
}

// abandoned starts a command, and interrupts it when the condition holds.
func (l *live) abandoned(when func() bool, args ...string) {
	l.T.Helper()
	var out strings.Builder
	cmd := l.Command(l.Leader, args...)
	cmd.Stdout, cmd.Stderr = &out, &out
	l.Must(cmd.Start())
	defer func() {
		_ = cmd.Process.Signal(os.Interrupt) // it may have ended
		err := cmd.Wait()
		l.T.Logf("$ regent %s\n%s%v", strings.Join(args, " "), &out, err)
	}()
	l.atOnceWhen(when)
}

// atOnceWhen returns as soon as the condition holds.
func (l *live) atOnceWhen(holds func() bool) {
	l.T.Helper()
	for !holds() {
		select {
		case <-time.After(3 * time.Millisecond):
		case <-l.Ctx.Done():
			l.T.Fatal("waited in vain")
		}
	}
}

func fileHas(path, text string) func() bool {
	return func() bool {
		b, err := os.ReadFile(path)
		return err == nil && strings.Contains(string(b), text)
	}
}

func TestPgUpgradeChecksAsksAndLosesNothing(t *testing.T) {
	from, to := pgtest.BinDirOf(t, 15), pgtest.BinDirOf(t, 17)
	l := startWith(t, roomy(sandbox.Options{
		PGBin: from, Sync: true, Shared: "synchronous_mode_strict: true",
		Logins: sandbox.PeerLogins, Rejoin: sandbox.RewindAsOwnRole, Debian: true, Watchdog: true, ClientCertificates: true,
	}))
	l.allRun(15)
	l.onPrimary("CREATE TABLE t AS SELECT generate_series(1, 40) AS id", "ALTER SYSTEM SET work_mem = '7MB'", "CREATE EXTENSION adminpack",
		"CREATE TABLE odd (p regproc)")
	l.dialogue("", 1, "name a newer major version [n1, n2, n3]", "pg-upgrade", "--to-bin", from)
	l.dialogue("", 1, "install the new version's server", "pg-upgrade", "--to-bin", l.Dir())
	l.dialogue("", 1, "the extension adminpack, which PostgreSQL 17 lacks\npublic.odd.p\nNothing was changed", "pg-upgrade", "--to-bin",
		to, "--force")
	l.onPrimary("DROP EXTENSION adminpack", "DROP TABLE odd", "CREATE VIEW gone AS SELECT checkpoints_timed FROM pg_stat_bgwriter")
	l.dialogue("", 1, "can't load the schema\ncheckpoints_timed does not exist\nNothing was changed", "pg-upgrade", "--to-bin", to)
	l.onPrimary("DROP VIEW gone")
	code, clones := 0, "(clone, "
	if exec.CommandContext(l.Ctx, "cp", "--reflink=always", l.Leader.ConfigFile(), l.Dir()+"/cloned").Run() != nil {
		code, clones = 1, "could not clone\nNothing was changed"
	}
	l.dialogue("", code, clones, "pg-upgrade", "--to-bin", to, "--clone", "--check")
	l.keeps(0)
	l.underWrites(func() {
		l.dialogue("y\n", 0, `Checking on n1, n2, n3
			Upgrade of cluster demo from PostgreSQL 15 to 17:
			COMMITS WAIT
			Are you sure you want to stop cluster demo for this? [y/N]:
			makes the new data
			Outage:
			ANALYZE is done
			Cluster demo runs PostgreSQL 17.
			n3/data.kept-original`, "pg-upgrade", "--to-bin", to)
	})
	if starts, last := l.Leader.Runs(); starts != 1 || l.sql(l.Leader, "SELECT timeline_id FROM pg_control_checkpoint()") != "1" {
		t.Errorf("the agent was started %d times (%s), or the new data went through a recovery", starts, last)
	}
	l.allAnswer("SELECT current_setting('work_mem') || count(*) FROM pg_stats WHERE tablename = 't'", "7MB1")
	l.dialogue("", 0, "Old data is kept until `regent pg-upgrade --finish`", "list")
	l.says(0, "PostgreSQL 17", "doctor", "--skip",
		strings.Join(slices.DeleteFunc(doctor.Checks(), func(c string) bool { return c == "programs" }), ","))
	l.dialogue("", 1, "A pg-upgrade has begun", "restore")
	l.dialogue("n\n", 1, "This permanently deletes:\nAborted", "pg-upgrade", "--finish")
	l.keeps(3)
	l.dialogue("y\n", 0, "Finished on n1, n2, n3", "pg-upgrade", "--finish")
	l.keeps(0)
	l.dialogue("", 1, "was finished", "pg-upgrade", "--revert")
	for _, n := range l.Nodes() { // whose files name 15
		l.synchronous()
		l.Must(n.StopAgent(l.Ctx))
		l.regentOn(n, "", "journal", "replay")
		l.Must(n.PowerOn())
		l.allRun(17)
	}
	l.amcheck(to)
}

// The cluster has a tablespace, and WAL outside the data directory. A member that was down lacks a row, so a revert
// must never choose it.
func TestPgUpgradeByLinksIsRevertedToAReplica(t *testing.T) {
	to, outside := pgtest.BinDirOf(t, 15), pgtest.SocketDir(t)
	l := prepare(t, roomy(sandbox.Options{PGBin: pgtest.BinDirOf(t, 13), Disks: func(name string, d sandbox.Disk) string {
		return map[sandbox.Disk]string{sandbox.WALDisk: filepath.Join(outside, "wal-"+name)}[d]
	}}))
	space := func(n *sandbox.Node) string { return filepath.Join(outside, "space-"+n.Name()) }
	for _, n := range l.Nodes() {
		for _, from := range l.Nodes() {
			l.Must(n.AmendConfig("  basebackup:\n", "  basebackup:\n  - tablespace-mapping: "+space(from)+"="+space(n)+"\n"))
		}
	}
	l.powerOn()
	old, whole, late := l.Leader, l.Standbys()[1], l.Standbys()[0]
	l.Must(os.Mkdir(space(old), 0o700))
	for _, n := range l.Standbys() { // on one host they can't replay it, and need a copy
		_, err := n.Ask(l.Ctx, "SELECT pg_wal_replay_pause()")
		l.Must(err)
	}
	l.onPrimary("CREATE TABLE first ()", "CREATE TABLESPACE s LOCATION '"+space(old)+"'", "CREATE TABLE t TABLESPACE s AS SELECT 1 AS id")
	l.regent("", "reinit", "demo", whole.Name(), late.Name(), "--force", "--wait")
	l.allAnswer("SELECT sum(id) FROM t", "1")
	l.Must(late.StopAgent(l.Ctx))
	l.onPrimary("INSERT INTO t VALUES (10)")
	l.dialogue("", 0, "slot "+late.Name()+"\n--link uses up the old data of all members but "+whole.Name()+"\n"+whole.Name()+
		" has reused its relation files\nruns PostgreSQL 15", "pg-upgrade", "--to-bin", to, "--link", "--force")
	l.onPrimary("INSERT INTO t VALUES (100)")
	l.Must(late.PowerOn())
	l.allAnswer("SELECT sum(id) FROM t", "111")
	l.amcheck(to)
	l.dialogue("", 1, "would lose all that was written since the pg-upgrade", "pg-upgrade", "--revert", "--force")
	l.dialogue("", 1, "is no longer usable", "pg-upgrade", "--revert", "--discard-writes", "--member", old.Name())
	l.dialogue("y\n", 0, whole.Name()+" leads with a replica's data\nOutage:\nis back at its data", "pg-upgrade", "--revert",
		"--discard-writes")
	l.allAnswer("SELECT sum(id) FROM t", "11")
	l.allRun(13)
	l.keeps(3)
	l.dialogue("", 0, "Finished", "pg-upgrade", "--finish", "--force")
	if left, err := filepath.Glob(outside + "/*.kept-*"); err != nil || len(left) > 0 {
		t.Errorf("left outside: %v, %v", left, err)
	}
	l.allAnswer("SELECT sum(id) FROM t", "11")
}

// evenOut works around packages of different ages. Since 17.12, PostgreSQL gives new columns the option pg_attver,
// which 18.6, three months older, rejects. No upgrade between these two works. An operator would get a refusal and
// install a newer 18.
func (l *live) evenOut(to string) {
	if !fileHas(filepath.Join(to, "postgres"), "pg_attver")() {
		l.T.Logf("%s doesn't know pg_attver: the columns lose it", to)
		l.onPrimary("UPDATE pg_attribute SET attoptions = NULL WHERE attoptions::text ~ '^.pg_attver=[0-9]+.$'")
	}
}

func TestPgUpgradeGoesOnAfterAKillAtEveryStep(t *testing.T) {
	to := pgtest.BinDirOf(t, 18)
	l := startWith(t, roomy(sandbox.Options{PGBin: pgtest.BinDirOf(t, 17)}))
	l.allRun(17)
	p, r := l.Leader, l.replica()
	kill := func(n *sandbox.Node, when func() bool) {
		l.atOnceWhen(when)
		starts, _ := n.Runs()
		l.Must(n.KillAgent())
		l.atOnceWhen(func() bool { now, _ := n.Runs(); return now > starts })
	}
	l.underWrites(func() {
		l.evenOut(to)
		l.onPrimary("CREATE TABLE odd (odd int)", "UPDATE pg_attribute SET attoptions = '{of_tomorrow=1}' WHERE attname = 'odd'")
		l.dialogue("", 1, "unrecognized parameter \"of_tomorrow\"\nnewest minor release\nNothing was changed", "pg-upgrade", "--to-bin",
			to, "--force")
		l.onPrimary("DROP TABLE odd")
		l.abandoned(fileHas(p.LogFile(), "note the record"), "pg-upgrade", "--to-bin", to, "--link", "--force")
		kill(p, fileHas(p.LogFile(), "stop the primary"))
		kill(p, fileHas(p.LogFile(), "make the new data"))
		l.atOnceWhen(fileHas(filepath.Join(p.DataDir(), "postmaster.opts"), `"-b"`)) // pg_upgrade has started the old server
		l.Must(p.KillNode())
		l.Must(p.PowerOn())
		kill(p, fileHas(filepath.Join(p.DataDir(), "global/pg_control.old"), ""))
		for _, step := range []string{"exchange the data", "take the leader lock", "await the primary", "run ANALYZE"} {
			kill(p, fileHas(p.LogFile(), step))
		}
		kill(r, fileHas(r.LogFile(), "exchange the data"))
		l.dialogue("", 0, "Outage:\nruns PostgreSQL 18", "pg-upgrade", "--resume")
	})
	l.allRun(18)
	l.keeps(3)
	l.amcheck(to)
}

// Both happen after the links were made, when pg_upgrade has disabled the old data.
func TestPgUpgradeThatFailsOrIsStoppedCostsNothing(t *testing.T) {
	l := startWith(t, roomy(sandbox.Options{PGBin: pgtest.BinDirOf(t, 15), Sync: true, Shared: "failsafe_mode: true"}))
	l.allRun(15)
	to, then := l.hindered(pgtest.BinDirOf(t, 17))
	l.underWrites(func() {
		then("echo the disk is on fire; exit 1")
		l.dialogue("", 1, "goes back\nOutage:\nwas rolled back\nthe disk is on fire", "pg-upgrade", "--to-bin", to, "--link", "--force")
		l.allRun(15)
		then("touch " + to + "/hangs; exec tail -f /dev/null")
		l.abandoned(fileHas(to+"/hangs", ""), "pg-upgrade", "--to-bin", to, "--link", "--force")
		l.dialogue("", 0, "Stopped by `regent pg-upgrade`", "list")
		l.dialogue("", 1, "is not serving", "pg-upgrade", "--finish", "--force")
		l.dialogue("y\n", 0, "It loses nothing.\nis back at its data", "pg-upgrade", "--revert")
	})
	l.allRun(15)
	l.keeps(0)
	l.amcheck(pgtest.BinDirOf(t, 15))
}

func TestPgUpgradeWhosePrimaryIsLostCostsNothing(t *testing.T) {
	l := prepare(t, roomy(sandbox.Options{PGBin: pgtest.BinDirOf(t, 15), Shared: "ignore_slots: [{name: feed}]"}))
	for _, n := range l.Nodes() {
		l.Must(n.AmendConfig("        shared_buffers:", "        wal_level: logical\n        shared_buffers:"))
	}
	l.powerOn()
	l.allRun(15)
	to, then := l.hindered(pgtest.BinDirOf(t, 17))
	then("touch " + to + "/hangs; exec tail -f /dev/null")
	l.onPrimary("SELECT pg_create_logical_replication_slot('feed', 'pgoutput')")
	l.dialogue("", 1, "(feed)\ngive --drop-slots", "pg-upgrade", "--to-bin", to, "--force")
	l.underWrites(func() {
		l.abandoned(fileHas(to+"/hangs", ""), "pg-upgrade", "--to-bin", to, "--drop-slots", "--force")
		lost := l.Leader
		l.Must(lost.KillNode())
		l.Leader = l.replica()
		l.Await("the store answers", func() bool {
			out, _ := l.typed(l.Leader, "n\n", "pg-upgrade", "--revert")
			return strings.Contains(out, "Aborted")
		})
		l.dialogue("", 0, "It loses the rows of unlogged tables, because\nis back at its data",
			"pg-upgrade", "--revert", "--member", l.Leader.Name(), "--force")
		l.Must(lost.PowerOn())
	})
	l.allRun(15)
	l.keeps(0)
	l.amcheck(pgtest.BinDirOf(t, 15))
}

// The procedure in docs/troubleshoot.md for "system ID mismatch" after a manual pg_upgrade keeps the upgraded data and
// the settings.
func TestAnUpgradeByHandIsTakenUp(t *testing.T) {
	from, to := pgtest.BinDirOf(t, 13), pgtest.BinDirOf(t, 15)
	l := startWith(t, roomy(sandbox.Options{PGBin: from}))
	p := l.Leader
	l.onPrimary("CREATE TABLE t AS SELECT 7 AS id")
	l.regent("", "edit-config", "--force", "-p", "work_mem=5MB")
	for _, n := range append(l.Standbys(), p) {
		l.Must(n.StopAgent(l.Ctx))
	}
	upgraded := p.DataDir() + ".new"
	l.Must(os.WriteFile(filepath.Join(p.DataDir(), "pg_hba.conf"), []byte("local all all trust\n"), 0o600))
	for _, line := range [][]string{
		{"initdb", "-D", upgraded, "-U", "postgres", "-E", "UTF8", "--locale=C", "--data-checksums", "--no-sync"},
		{"pg_upgrade", "-b", from, "-B", to, "-d", p.DataDir(), "-D", upgraded, "-U", "postgres", "--no-sync"},
	} {
		cmd := exec.CommandContext(l.Ctx, filepath.Join(to, line[0]), line[1:]...)
		cmd.Dir = p.RunDir()
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", line[0], err, out)
		}
	}
	l.Must(os.Rename(p.DataDir(), p.DataDir()+".old"))
	l.Must(os.Rename(upgraded, p.DataDir()))
	l.Must(p.AmendConfig("bin_dir: "+from, "bin_dir: "+to))
	other := l.replica() // for the store's majority
	l.Must(other.PowerOn())
	l.Must(p.PowerOn())
	l.Await("the complaint", fileHas(p.LogFile(), "system ID mismatch, node "+p.Name()+" belongs to a different cluster"))

	saved := filepath.Join(l.Dir(), "settings.yml")
	l.Await("the settings", func() bool {
		out, err := l.typed(other, "", "show-config")
		return err == nil && os.WriteFile(saved, []byte(out), 0o600) == nil
	})
	for _, n := range l.Nodes() {
		n.PowerOff()
		l.Must(n.KillNode())
		l.Must(os.Rename(n.RaftDir(), n.RaftDir()+".old"))
		if n != p {
			l.Must(os.Rename(n.DataDir(), n.DataDir()+".old"))
			l.Must(n.AmendConfig("bin_dir: "+from, "bin_dir: "+to))
			text, err := os.ReadFile(n.ConfigFile())
			l.Must(err)
			l.Must(n.AmendConfig(regexp.MustCompile(`(?s)\nbootstrap:.*?\npostgresql:`).FindString(string(text)), "\npostgresql:"))
		}
	}
	l.powerOn()
	l.regent("Configuration changed", "edit-config", "--force", "--replace", saved)
	l.allRun(15)
	l.allAnswer("SELECT id || current_setting('work_mem') FROM t", "75MB")
}

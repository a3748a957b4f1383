package servertest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgproc"
	"github.com/pgregent/regent/pgmgr/pgtest"
	"github.com/pgregent/regent/pgmgr/restore"
)

// verify verifies into a new directory, and checks that nothing is left of the copy.
func (n *node) verify(ctx context.Context) (restore.Verification, error) {
	n.t.Helper()
	parent, cfg := pgtest.SocketDir(n.t), n.Config()
	v, err := restore.VerifyBackup(ctx, cfg, restore.SideRestore{Dir: parent + "/a/b", Port: cfg.Port%65535 + 1}, &pgmgr.Gauge{}, n.Log)
	n.t.Logf("%+v: %v", v, err)
	if left, unread := os.ReadDir(parent); unread != nil || len(left) > 0 {
		n.t.Errorf("left behind: %v, %v", left, unread)
	}
	dirs, unread := pgproc.WorkingDirs()
	n.must("list processes", unread)
	for pid, cwd := range dirs {
		if strings.HasPrefix(cwd, parent) {
			n.t.Errorf("still running: %s", pgproc.TitleOf(pid))
		}
	}
	return v, err
}

// overwrite damages a file.
func (n *node) overwrite(path string, offset int64, with string) {
	n.t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	n.must("open", err)
	_, err = f.WriteAt([]byte(with), offset)
	n.must("damage", errors.Join(err, f.Close()))
}

func TestVerifyFindsAGapAndADamagedPageThatPgBackRestRestores(t *testing.T) {
	testset.OnlyAll(t)
	s := newShop(t, "")
	s.sql(`CREATE DATABASE "it's closed=yes" ALLOW_CONNECTIONS false`)
	s.sql(`ALTER DATABASE "it's closed=yes" SET default_transaction_read_only = on`)
	s.backRest("stanza-create", "backup")
	var segments []string
	for range 3 {
		s.sql("CREATE TABLE IF NOT EXISTS later (i int); INSERT INTO later VALUES (1)")
		segments = append(segments, s.sql("SELECT pg_walfile_name(pg_current_wal_insert_lsn())"))
		s.archiveSettles()
	}
	v, err := s.verify(s.ctx())
	s.must("verify", err)
	wantFinding(t, v.Passed, "pg_checksums")
	wantFinding(t, v.Passed, "no corruption in 3 databases")
	wantFinding(t, []string{v.Result}, "the last replayed commit was at "+restore.LogTime(v.Recent))

	// A gap, and then an archive whose end is missing.
	s.sql("CHECKPOINT")
	for i, says := range []string{"and has the later " + segments[2], "and this member has WAL up to"} {
		lost, _ := filepath.Glob(s.repo + "/archive/shop/*/*/" + segments[i+1] + "*")
		s.must("lose a segment", os.Remove(lost[0]))
		_, err = s.verify(s.ctx())
		wantFinding(t, []string{fmt.Sprint(err)}, "the archive lacks segment "+segments[1], says)
	}

	// pgBackRest's own checksum is that of the file as it was read.
	file := s.sql("SELECT pg_relation_filepath('spaced')")
	s.stop()
	s.overwrite(s.Config().DataPath(file), 2*8192-8, "rot")
	s.startPrimary()
	s.backRest("backup --type=full")
	_, err = s.verify(s.ctx())
	wantFinding(t, []string{fmt.Sprint(err)}, "pg_checksums has failed", filepath.Base(file), "block 1")
}

func TestVerifyFindsDamageWithoutDataChecksums(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	p.restoresFrom(backup, archive)
	p.sql("CREATE TABLE keyed AS SELECT generate_series(1, 2000) AS i; CREATE INDEX keys ON keyed (i)")
	heap, index := p.sql("SELECT pg_relation_filepath('keyed')"), p.sql("SELECT pg_relation_filepath('keys')")
	p.stop()
	p.tool("pg_checksums", "--disable", "--no-sync", "-D", p.Config().DataDir)
	p.startPrimary()
	p.must("remove the backup", os.RemoveAll(backup))
	p.tool("pg_basebackup", "--pgdata="+backup, "--checkpoint=fast", "--no-sync", "-X", "none",
		"--host="+p.Config().RunDir, fmt.Sprintf("--port=%d", p.Config().Port), "--username=postgres")
	// withoutTool checks as it is done before PostgreSQL 14.
	withoutTool := func() error {
		s, err := restore.PlanSide(p.ctx(), p.Config(), restore.SideRestore{Dir: pgtest.SocketDir(t), Port: p.Config().Port%65535 + 1}, p.Log)
		p.must("plan", err)
		p.must("claim", s.Claim())
		_, _, err = s.Restore(p.ctx(), &pgmgr.Gauge{})
		p.must("restore", err)
		return errors.Join(s.CheckRelations(p.ctx(), &restore.Verification{}, false, &pgmgr.Gauge{}), s.Remove(p.ctx()))
	}
	v, err := p.verify(p.ctx())
	p.must("verify", errors.Join(err, withoutTool()))
	wantFinding(t, v.Notes, "no data checksums")
	for file, relation := range map[string]string{heap: "keyed", index: "keys"} {
		good, err := os.ReadFile(filepath.Join(backup, file))
		p.must("read", err)
		p.overwrite(filepath.Join(backup, file), 8192+12, "\xff\xff\x01\x00") // pd_lower is beyond pd_upper
		_, err = p.verify(p.ctx())
		wantFinding(t, []string{fmt.Sprint(err)}, "database postgres", relation, "invalid page in block 1")
		wantFinding(t, []string{fmt.Sprint(withoutTool())}, "database postgres", "invalid page in block 1")
		p.must("repair", os.WriteFile(filepath.Join(backup, file), good, 0o600))
	}
}

func TestVerifyRemovesOnlyItsOwnFilesAfterAFailureOrAnInterrupt(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	p.restoresFrom(backup, archive)
	hangs := p.short("hangs")
	p.with(func(c *pgmgr.Config) {
		c.RecoveryConf = map[string]string{"restore_command": "case %f in *.history) exit 1;; esac; touch " + hangs + "; sleep 600"}
	})
	ctx, cancel := context.WithCancel(p.ctx())
	ended := make(chan error)
	go func() {
		_, err := p.verify(ctx)
		ended <- err
	}()
	p.eventually("the recovery hangs", func() error {
		_, err := os.Stat(hangs)
		return err
	})
	cancel()
	if <-ended == nil {
		t.Error("an interrupted verification has passed")
	}

	dir := pgtest.SocketDir(t)
	p.with(func(c *pgmgr.Config) {
		c.Bootstrap.Command = shellScript(t, "touch "+dir+"/other; echo the tape is torn; exit 1")
	})
	for _, says := range []string{"the tape is torn", "must be an empty directory"} {
		_, err := restore.VerifyBackup(p.ctx(), p.Config(), restore.SideRestore{Dir: dir, Port: p.Config().Port%65535 + 1}, &pgmgr.Gauge{}, p.Log)
		wantFinding(t, []string{fmt.Sprint(err)}, says)
		if left, _ := filepath.Glob(dir + "/*"); !slices.Equal(left, []string{dir + "/other"}) {
			t.Errorf("the directory has %v", left)
		}
	}
}

func TestVerifyFailsIfTheArchiveIsNotThisMembers(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	promoted, other := replicaOf(t, "promoted", p), emptyNode(t, "other")
	promoted.promote() // it archives nothing
	other.must("initdb", other.Bootstrap(other.ctx()))
	p.archiveAll(archive)
	for n, says := range map[*node]string{promoted: "lacks this member's timeline 2", other: "of another cluster"} {
		n.restoresFrom(backup, archive)
		_, err := n.verify(n.ctx())
		wantFinding(t, []string{fmt.Sprint(err)}, says)
	}
}

// A segment that fills up by itself ends within a record, and a switchover begins its timeline within a segment.
func TestTheSegmentThatIsStillWrittenIsNoGap(t *testing.T) {
	testset.OnlyAll(t)
	p, repo, backup := archived(t)
	p.restoresFrom(backup, repo)
	p.sql("SELECT pg_logical_emit_message(false, 'x', repeat('x', setting::int)) FROM pg_settings WHERE name = 'wal_segment_size'")
	p.insert(1)
	current := p.sql("SELECT pg_walfile_name(pg_current_wal_insert_lsn())")
	p.eventually("archives the full segment", func() error {
		if ready, err := pgmgr.ReadyFiles(p.Config()); err != nil || len(ready) > 0 {
			return fmt.Errorf("%v, %v", ready, err)
		}
		return nil
	})
	p.sql("CHECKPOINT")
	if _, err := p.verify(p.ctx()); err != nil {
		t.Errorf("after a full segment: %v", err)
	}

	p.archiveAll(repo)
	p.insert(1)
	next := replicaOf(t, "next", p)
	next.restoresFrom(backup, repo)
	next.awaitReplayed(p)
	p.stop()
	next.promote()
	p.must("archive the history", exec.CommandContext(p.ctx(), "cp", next.Config().WALPath("00000002.history"), repo).Run())
	if _, err := next.verify(p.ctx()); err != nil {
		t.Errorf("after a switchover: %v", err)
	}

	p.overwrite(filepath.Join(repo, current), 1000, "rot")
	_, err := next.verify(p.ctx())
	wantFinding(t, []string{fmt.Sprint(err)}, "the archive lacks valid WAL")
	p.must("lose a segment", os.Remove(filepath.Join(repo, current)))
	_, err = next.verify(p.ctx())
	wantFinding(t, []string{fmt.Sprint(err)}, "the archive lacks segment "+current)
}

func TestWALThatIsArchivedAfterTheRecoveryIsNoGap(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	p.restoresFrom(backup, archive)
	p.sql("SELECT pg_logical_emit_message(false, 'x', repeat('x', setting::int)) FROM pg_settings WHERE name = 'wal_segment_size'")
	late := p.sql("SELECT pg_walfile_name(pg_current_wal_insert_lsn())")
	p.archiveAll(archive)
	p.archiveAll(archive)
	p.with(func(c *pgmgr.Config) {
		c.RecoveryConf["restore_command"] = "if [ %f = " + late + " -a -e recovery.signal ]; then exit 1; fi; cp " + archive + "/%f %p"
	})
	gaps := func() []string {
		_, err := p.verify(p.ctx())
		o := restore.SideRestore{Dir: pgtest.SocketDir(t), Port: p.Config().Port%65535 + 1, AcceptGap: true}
		t.Cleanup(func() { pgtest.KillIn(t, o.Dir+"/data") })
		server, failed := restore.RestoreInto(p.ctx(), p.Config(), o, &pgmgr.Gauge{}, p.Log)
		p.must("restore", failed)
		p.tool("pg_ctl", "stop", "-D", server.DataDir)
		return []string{fmt.Sprint(err), server.Gap}
	}
	if found := gaps(); !slices.Equal(found, []string{"<nil>", ""}) {
		t.Errorf("the archive has only grown: %q", found)
	}
	// The segment is older than the checkpoint, so it was restore_command that failed.
	p.sql("CHECKPOINT")
	for _, gap := range gaps() {
		wantFinding(t, []string{gap}, "the archive lacks segment "+late)
	}
}

func TestVerifyPassesAnUnusualClusterThatIsSound(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	p.restoresFrom(backup, archive)
	p.param("max_replication_slots", "20")
	p.param("max_prepared_transactions", "5")
	p.param("shared_preload_libraries", "pg_stat_statements,pg_prewarm")
	p.stop()
	p.startPrimary()
	p.sql("SELECT pg_replication_origin_create('o' || i), pg_replication_origin_advance('o' || i, '0/1') FROM generate_series(1, 12) i")
	p.sql("CREATE UNLOGGED TABLE fleeting (i int PRIMARY KEY); INSERT INTO fleeting VALUES (1); CREATE EXTENSION amcheck")
	p.sql("CREATE TABLE locked (i int PRIMARY KEY)")
	p.sql("BEGIN; LOCK locked; PREPARE TRANSACTION 'open'")
	p.sql("ALTER DATABASE template1 ALLOW_CONNECTIONS false")
	p.archiveAll(archive)
	ctx, cancel := context.WithTimeout(p.ctx(), 25*time.Second)
	defer cancel()
	_, err := p.verify(ctx)
	p.must("verify", err)
}

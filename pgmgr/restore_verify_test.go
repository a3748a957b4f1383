package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/lab/testset"
	"github.com/pgregent/regent/pgmgr/pgproc"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// verify verifies into a new directory, and checks that nothing is left of the copy.
func (n *node) verify(ctx context.Context) (Verification, error) {
	n.t.Helper()
	parent, cfg := pgtest.SocketDir(n.t), n.config()
	v, err := cfg.VerifyBackup(ctx, SideRestore{Dir: parent + "/a/b", Port: cfg.Port%65535 + 1}, &Gauge{}, n.log)
	n.t.Logf("%+v: %v", v, err)
	if left, unread := os.ReadDir(parent); unread != nil || len(left) > 0 {
		n.t.Errorf("left behind: %v, %v", left, unread)
	}
	for _, pid := range pgproc.All() {
		if cwd, _ := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid)); strings.HasPrefix(cwd, parent) {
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
	wantFinding(t, []string{v.Result}, "the last replayed commit was at "+logTime(v.Recent))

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
	s.overwrite(s.config().dataPath(file), 2*8192-8, "rot")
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
	p.tool("pg_checksums", "--disable", "--no-sync", "-D", p.config().DataDir)
	p.startPrimary()
	p.must("remove the backup", os.RemoveAll(backup))
	p.tool("pg_basebackup", "--pgdata="+backup, "--checkpoint=fast", "--no-sync", "-X", "none",
		"--host="+p.config().RunDir, fmt.Sprintf("--port=%d", p.config().Port), "--username=postgres")
	// withoutTool checks as it is done before PostgreSQL 14.
	withoutTool := func() error {
		s, err := p.config().planSide(p.ctx(), SideRestore{Dir: pgtest.SocketDir(t), Port: p.config().Port%65535 + 1}, p.log)
		p.must("plan", err)
		p.must("claim", s.claim())
		_, _, err = s.restore(p.ctx(), &Gauge{})
		p.must("restore", err)
		return errors.Join(s.checkRelations(p.ctx(), &Verification{}, false, &Gauge{}), s.remove(p.ctx()))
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
	p.with(func(c *Config) {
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
	if cancel(); <-ended == nil {
		t.Error("an interrupted verification has passed")
	}

	dir := pgtest.SocketDir(t)
	p.with(func(c *Config) {
		c.Bootstrap.Command = shellScript(t, "touch "+dir+"/other; echo the tape is torn; exit 1")
	})
	for _, says := range []string{"the tape is torn", "must be an empty directory"} {
		_, err := p.config().VerifyBackup(p.ctx(), SideRestore{Dir: dir, Port: p.config().Port%65535 + 1}, &Gauge{}, p.log)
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

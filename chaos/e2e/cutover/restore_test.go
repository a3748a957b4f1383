package cutover

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestARestoreIsHeldRevertedAndOpened(t *testing.T) {
	inEveryCell(t, cell{sandbox.Etcd3Store, false}, func(t *testing.T, c cell) {
		s := inProduction(t, c, newMajor)
		s.underLoad(true)
		m := s.dropATable("invoices")
		s.restoresBeside(m)
		s.revertsARestore(m)
		if testset.Extra(t, "open") {
			s.underLoad(false)
			s.opensARestore(s.dropATable("orders"))
		}
		s.journalsAreSound("restore")
	})
}

func (s *site) revertsARestore(m mistake) {
	former, since := s.Leader, time.Now()
	s.restoreAndHold(m)
	held := time.Now()
	s.regent(s.Leader, 0, "It loses nothing.…is back at its data", "restore", "--revert", "--force")
	s.lostNothing()
	s.expect(former, unloggedRows, "1000")
	s.expect(former, "SELECT to_regclass('"+m.table+"') IS NULL AND to_regclass('during_the_hold') IS NULL", "t")
	s.verify()
	s.archiveHasOneTimeline()
	s.reportsOneOutage(former, since, held, "regent restore --hold, and then --revert\n* **Lost**: nothing")
	s.finish("restore")
}

func (s *site) opensARestore(m mistake) {
	since := time.Now()
	s.restoreAndHold(m)
	held := time.Now()
	s.open("restore")
	s.writes()
	for _, row := range s.missing() {
		if stopped := held.Sub(s.began); row.Acked < m.after || row.Acked > stopped {
			s.T.Fatalf("row %+v is missing: only those between %s and %s may be", row, m.after, stopped)
		}
	}
	s.profile.SlotsLost() // the subscriber has rows that the cluster has lost, which an alarm has to say
	s.verify()
	s.reportsOneOutage(s.Leader, since, held,
		"regent restore --hold\n* **Lost**: recovery ended…What was written later is only in the old data")
	s.finish("restore")
}

// mistake is a table of 1000 rows that was dropped.
type mistake struct {
	table string
	// target is a time at which the table still existed. Rows acknowledged before the field after, on the writer's clock,
	// were committed by then.
	target string
	after  time.Duration
}

func (s *site) dropATable(name string) mistake {
	s.T.Helper()
	// pgBackRest knows a backup's end to the second, and wants the target in a later one.
	s.Must(s.Leader.AwaitAnswer(s.Ctx, fmt.Sprintf("SELECT now() > to_timestamp(%d)", time.Now().Unix()+1), "t"))
	s.SQL(s.Leader, "CREATE TABLE "+name+" TABLESPACE "+tablespace+" AS SELECT generate_series(1, 1000) AS id")
	m := mistake{table: name, after: time.Since(s.began)}
	m.target = s.SQL(s.Leader, "SELECT clock_timestamp()")
	s.SQL(s.Leader, "DROP TABLE "+name)
	s.writes()
	return m
}

func (s *site) restoreAndHold(m mistake) {
	s.T.Helper()
	s.regent(s.Leader, 0, "restores by the method pgbackrest…recovery ended at…closed to applications", "restore", "--hold", "--to-time",
		m.target, "--force")
	s.isHeld("restore")
	s.explainsTheOutage("restore")
	for _, n := range s.Nodes() {
		s.expect(n, "SELECT count(*) FROM "+m.table, "1000")
	}
}

// restoresBeside fetches the table on a standby's host, whose own tablespace is at the path that the backup names.
func (s *site) restoresBeside(m mistake) {
	s.T.Helper()
	segment := s.SQL(s.Leader, "SELECT pg_walfile_name(pg_switch_wal() - 1)")
	s.Must(s.Leader.AwaitAnswer(s.Ctx, "SELECT last_archived_wal >= '"+segment+"' FROM pg_stat_archiver", "t"))
	n, dir, bin := s.Standbys()[0], filepath.Join(s.dir, "copy"), pgtest.BinDirOf(s.T, newMajor)
	postmaster, _ := n.PostmasterPID()
	out := s.regent(n, 0, "The copy runs in "+dir, "restore", "--into", dir, "--to-time", m.target)
	typed := func(program, more string) string { // as the command has printed it
		_, args, _ := strings.Cut(out, filepath.Join(bin, program))
		args, _, _ = strings.Cut(args, "\n")
		said, code := s.run(n, "/bin/sh", "-c", filepath.Join(bin, program)+args+more)
		if code != 0 {
			s.T.Errorf("%s%s: exit code %d\n%s", program, args, code, said)
		}
		return said
	}
	if rows := typed("psql", " -Atc 'SELECT count(*) FROM "+m.table+"'"); rows != "1000\n" {
		s.T.Errorf("the copy answers %q", rows)
	}
	typed("pg_ctl", "")
	if now, _ := n.PostmasterPID(); now != postmaster {
		s.T.Errorf("the postmaster of %s was %d and is %d", n.Name(), postmaster, now)
	}
	s.expect(n, "SELECT count(*) FROM pgbench_accounts WHERE to_regclass('"+m.table+"') IS NULL", "100000")
	s.lostNothing()
	s.archiveHasOneTimeline()
}

// archiveHasOneTimeline checks that no restored server has archived anything. Such a server always begins a new
// timeline.
func (s *site) archiveHasOneTimeline() {
	s.T.Helper()
	if later := slices.DeleteFunc(s.archived(), func(name string) bool { return strings.HasPrefix(name, "00000001") }); len(later) > 0 {
		s.T.Errorf("the archive has %v", later)
	}
}

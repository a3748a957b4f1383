package cutover

import (
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestAnUpgradeByLinksIsHeldRevertedAndOpened(t *testing.T) {
	inEveryCell(t, cell{sandbox.RaftStore, true}, func(t *testing.T, c cell) {
		s, to := inProduction(t, c, oldMajor), pgtest.BinDirOf(t, newMajor)
		reverts := testset.Extra(t, "revert")
		if reverts {
			s.underLoad(true)
			s.revertsAnUpgrade(to)
		}
		s.underLoad(!reverts)
		s.opensAnUpgrade(to)
		s.journalsAreSound("pg-upgrade")
	})
}

func (s *site) revertsAnUpgrade(to string) {
	former, since := s.Leader, time.Now()
	fallback, _ := s.upgradeAndHold(to)
	held := time.Now()
	s.regent(s.Leader, 0, "It loses the rows of unlogged tables, because "+fallback.Name()+" leads with a replica's data…is back at its data",
		"pg-upgrade", "--revert", "--force")
	s.lostNothing()
	s.expect(s.Leader, majorVersion, strconv.Itoa(oldMajor))
	s.expect(s.Leader, "SELECT to_regclass('during_the_hold') IS NULL", "t")
	s.verify()
	s.reportsOneOutage(former, since, held, "regent pg-upgrade --hold, and then --revert…Lost**: only the rows of unlogged tables")
	s.finish("pg-upgrade")
}

func (s *site) opensAnUpgrade(to string) {
	since := time.Now()
	_, linked := s.upgradeAndHold(to)
	s.expect(s.Leader, unloggedRows, "1000")
	held := time.Now()
	s.open("pg-upgrade")
	s.lostNothing()
	s.reportsOneOutage(s.Leader, since, held, "regent pg-upgrade --hold\n* **Lost**: nothing")
	s.Must(s.profile.Upgraded(s.Ctx, to))
	s.amcheck(s.Leader, to)
	for _, n := range s.Standbys() {
		s.isSound(n, to)
	}
	s.switchOverTo(linked)
	s.lostNothing()
	s.expect(linked, "SELECT pg_is_in_recovery()", "f")
	s.expect(linked, majorVersion, strconv.Itoa(newMajor))
	s.finish("pg-upgrade")
	s.profile.SlotsLost() // by --drop-slots
	s.verify()
}

// switchOverTo makes the candidate the synchronous standby first, if there is to be one.
func (s *site) switchOverTo(n *sandbox.Node) {
	s.T.Helper()
	for _, other := range s.Standbys() {
		if s.Synchronous() && other != n {
			s.Must(other.AmendConfig("\nregent:\n", "\ntags: {nosync: true}\nregent:\n"))
			s.regent(other, 0, "", "reload", "demo", other.Name(), "--force")
			s.awaitHealth(n, "/sync")
		}
	}
	s.regent(s.Leader, 0, "Successfully switched over", "switchover", "--candidate", n.Name(), "--force")
}

// upgradeAndHold returns the standby that keeps its old data, and the one whose new data is made of its old files.
func (s *site) upgradeAndHold(to string) (fallback, linked *sandbox.Node) {
	s.T.Helper()
	// Open files keep their inodes, which therefore can't be given to copies.
	before := map[*sandbox.Node][]*os.File{}
	for _, n := range s.Standbys() {
		for _, path := range s.tableFiles(n) {
			f, err := os.Open(path)
			s.Must(err)
			defer f.Close()
			before[n] = append(before[n], f)
		}
	}
	s.regent(s.Leader, 0, "has reused its relation files…has reused its relation files…closed to applications",
		"pg-upgrade", "--to-bin", to, "--link", "--hold", "--drop-slots", "--force")
	for n, files := range before {
		s.expect(n, logicalSlots, "1") // or it would still be restarted, after the command has returned
		shared := 0
		for i, path := range s.tableFiles(n) {
			old, err := files[i].Stat()
			s.Must(err)
			now, err := os.Stat(path)
			s.Must(err)
			if os.SameFile(old, now) {
				shared++
			} else if old.Sys().(*syscall.Stat_t).Nlink == 0 {
				s.T.Errorf("%s has neither reused nor kept %s", n.Name(), files[i].Name())
			}
		}
		if shared == 0 {
			fallback = n
		} else if shared == len(files) {
			linked = n
		}
	}
	if fallback == nil || linked == nil {
		s.T.Fatalf("one standby has to keep its files (found: %t), and the other to link them (found: %t)", fallback != nil, linked != nil)
	}
	s.isHeld("pg-upgrade")
	s.explainsTheOutage("pg-upgrade")
	return fallback, linked
}

// tableFiles are a member's files of a table in the data directory, and of one in the tablespace.
func (s *site) tableFiles(n *sandbox.Node) []string {
	s.T.Helper()
	return []string{
		filepath.Join(n.DataDir(), s.SQL(n, "SELECT pg_relation_filepath('regent_writes')")),
		filepath.Join(volume(n), tablespace, s.SQL(n, `SELECT regexp_replace(pg_relation_filepath('pgbench_accounts'), '^pg_tblspc/\d+/', '')`)),
	}
}

func (s *site) amcheck(n *sandbox.Node, pgBin string) {
	s.T.Helper()
	s.SQL(s.Leader, "CREATE EXTENSION IF NOT EXISTS amcheck")
	s.Must(n.AwaitAnswer(s.Ctx, "SELECT count(*) FROM pg_extension WHERE extname = 'amcheck'", "1"))
	if out, code := s.run(n, filepath.Join(pgBin, "pg_amcheck"), "--heapallindexed", n.DSN()); code != 0 {
		s.T.Errorf("pg_amcheck on %s: exit code %d\n%s", n.Name(), code, out)
	}
}

// isSound runs amcheck on a standby, and pg_checksums, for which it is stopped and started again.
func (s *site) isSound(n *sandbox.Node, pgBin string) {
	s.T.Helper()
	s.amcheck(n, pgBin)
	s.Must(n.StopAgent(s.Ctx))
	out, code := s.run(n, filepath.Join(pgBin, "pg_checksums"), "--check", "-D", n.DataDir())
	s.note("pg_checksums on %s:\n%s", n.Name(), out)
	if code != 0 {
		s.T.Errorf("its exit code is %d", code)
	}
	s.Must(n.PowerOn())
	s.whole()
}

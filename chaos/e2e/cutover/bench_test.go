package cutover

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/workload"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

var megabytes = flag.String("megabytes", "500,5000", "the sizes of the data in BenchmarkStandbysAfterAnUpgradeByLinks")

// The goal is that with 5 GB all standbys stream within 15 s of the new primary's start, and within 1.5 times the time
// for 500 MB. Run it with -benchtime 1x. It needs disk space for four times the data.
func BenchmarkStandbysAfterAnUpgradeByLinks(b *testing.B) {
	for size := range strings.SplitSeq(*megabytes, ",") {
		b.Run(size+"MB", func(b *testing.B) {
			s, c := newSite(b, 2*time.Hour), cell{store: sandbox.RaftStore}
			var disk unix.Statfs_t
			s.Must(unix.Statfs(s.dir, &disk))
			if disk.Type == unix.TMPFS_MAGIC || b.N != 1 {
				b.Fatal("set TMPDIR to a directory on a disk, and give -benchtime 1x")
			}
			mb, err := strconv.Atoi(size)
			s.Must(err)
			s.start(c, s.options(c, pgtest.BinDirOf(b, oldMajor)))
			s.fill(mb)
			to := pgtest.BinDirOf(b, newMajor)
			b.ReportMetric(s.upgradeByLinks(to).Seconds(), "s-until-all-stream")
			b.ReportMetric(0, "ns/op")
			for _, n := range s.Standbys() {
				s.isSound(n, to)
			}
		})
	}
}

// fill makes half of the data in the tablespace. One row takes a page, and a twentieth of that in WAL.
func (s *site) fill(megabytes int) {
	for i, space := range []string{"pg_default", tablespace} {
		s.SQL(s.Leader, fmt.Sprintf(`CREATE TABLE bulk%[1]d (id int PRIMARY KEY, filler text) WITH (fillfactor = 10) TABLESPACE %[2]s;
			INSERT INTO bulk%[1]d SELECT n, repeat('x', 400) FROM generate_series(1, %[3]d) n`, i, space, megabytes*128/2))
	}
	s.SQL(s.Leader, "VACUUM (FREEZE, ANALYZE)") // or autovacuum would write all of it during the measurement
	s.SQL(s.Leader, "CHECKPOINT")
	lsn := s.SQL(s.Leader, "SELECT pg_current_wal_flush_lsn()")
	for _, n := range s.Standbys() {
		s.Must(n.AwaitAnswer(s.Ctx, "SELECT pg_last_wal_replay_lsn() >= '"+lsn+"'", "t"))
		s.SQL(n, "CHECKPOINT")
	}
	s.note("the database has %s", s.SQL(s.Leader, "SELECT pg_size_pretty(pg_database_size('postgres'))"))
}

// upgradeByLinks returns the time from the start of the new primary's postmaster until it has seen all standbys stream.
func (s *site) upgradeByLinks(to string) time.Duration {
	sql := fmt.Sprintf("SELECT clock_timestamp() - pg_postmaster_start_time() WHERE (%s) = %d AND cardinality((%s)) = %d",
		majorVersion, newMajor, workload.WhoStreams, len(s.Standbys()))
	seen := make(chan time.Duration, 1)
	go func() {
		defer close(seen)
		version := filepath.Join(s.Leader.DataDir(), "PG_VERSION")
		for sandbox.Pause(s.Ctx, 50*time.Millisecond) == nil {
			var took time.Duration
			if has, _ := os.ReadFile(version); string(has) == fmt.Sprintln(newMajor) && s.Leader.Look(s.Ctx, &took, sql) == nil {
				seen <- took
				return
			}
		}
	}()
	s.regent(s.Leader, 0, "has reused its relation files…has reused its relation files", "pg-upgrade", "--to-bin", to, "--link", "--force")
	took := <-seen
	s.Must(s.Ctx.Err())
	return took
}

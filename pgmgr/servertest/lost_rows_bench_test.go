package servertest

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
)

// BenchmarkLostRows measures by how much counting the lost commits and saving their rows delay a rejoin. Each commit inserts
// a row, and updates a random one of the first 200,000. The goal is 5 s for 10,000 commits.
func BenchmarkLostRows(b *testing.B) {
	for _, size := range []struct{ rows, commits int }{{200_000, 10_000}, {2_000_000, 10_000}, {200_000, 100_000}} {
		b.Run(fmt.Sprintf("rows=%d/commits=%d", size.rows, size.commits), func(b *testing.B) {
			var delay, rewind, cpu time.Duration
			for b.Loop() {
				d, r, c := timeRewind(b, size.rows, size.commits)
				delay, rewind, cpu = delay+d, rewind+r, cpu+c
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(delay.Seconds()/float64(b.N), "delay-s")
			b.ReportMetric(rewind.Seconds()/float64(b.N), "whole-rewind-s")
			b.ReportMetric(cpu.Seconds()/float64(b.N), "whole-rewind-cpu-s")
		})
	}
}

// timeRewind returns the time from the end of pg_rewind's dry run to the start of the real one, which includes the copy of
// the diverged WAL. It also returns the time of the whole rewind, and its CPU time, which depends less on the host's load.
func timeRewind(t testing.TB, rows, commits int) (delay, whole, cpu time.Duration) {
	ctx := context.WithoutCancel(t.Context())
	a := newNode(t, "a").with(func(c *pgmgr.Config) { c.SaveLostRows = 30 * time.Second })
	a.param("wal_keep_size", "2GB")
	a.startPrimary()
	a.sql("CREATE TABLE orders (id int PRIMARY KEY, note text)")
	for from := 1; from < rows; from += 200_000 {
		a.sql(fmt.Sprintf("INSERT INTO orders SELECT i, repeat(md5(i::text), 3) FROM generate_series(%d, %d) i", from, from+199_999))
	}
	b := replicaOf(t, "b", a)
	fork(a, b)
	for from := 1; from < commits; from += 10_000 {
		a.sql(fmt.Sprintf(`DO $$DECLARE other int; BEGIN FOR i IN %d..%d LOOP
			other := 1 + i * 7919 %% 200000;
			INSERT INTO orders VALUES (-i, repeat(md5(i::text), 3)); UPDATE orders SET note = upper(note) WHERE id = other; COMMIT;
		END LOOP; END$$`, from, from+9_999))
	}
	a.param("fsync", "on") // from here on
	a.stop()
	syscall.Sync() // or the rewind would wait for the writes of the set-up
	stamp := a.Config().RunDir + "/pg_rewind-"
	a.wrapped("pg_rewind", `case "$*" in *--dry-run*) $REAL "$@" 2>&1 | while read -r line; do echo >`+stamp+`tried; echo "$line"; done
exit;; esac; : >`+stamp+`began; exec $REAL "$@"`)
	a.wantVerdict(b, events.VerdictRewind)
	began, used := time.Now(), cpuTime()
	a.must("rewind", a.Rewind(ctx, b.upstream()))
	whole, cpu = time.Since(began), cpuTime()-used
	if g := a.observe().Data.GivenUp; g.Commits.Count != commits || g.Rows.Count != 2*commits || g.Rows.Unsaved != 0 {
		t.Fatalf("lost %s", g.Loss())
	}
	b.stop()
	tried, err := os.Stat(stamp + "tried")
	a.must("find the end of the dry run", err)
	real, err := os.Stat(stamp + "began")
	a.must("find the start of the rewind", err)
	return real.ModTime().Sub(tried.ModTime()), whole, cpu
}

// cpuTime is that of this process, and of its children that have ended.
func cpuTime() (sum time.Duration) {
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var r syscall.Rusage
		_ = syscall.Getrusage(who, &r) // it fails only for a wrong argument
		sum += time.Duration(r.Utime.Nano() + r.Stime.Nano())
	}
	return sum
}

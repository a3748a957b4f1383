package imports

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// wide fills a table with about 200 bytes a row, and gives it four indexes.
const wide = `CREATE TABLE t (id bigint PRIMARY KEY, customer int, at timestamptz, amount numeric(12, 2), code text, note text) %s;
	INSERT INTO t SELECT g, hashint4(g) %% 50000, timestamptz '2026-01-01' + g * interval '1 s', g %% 9999 / 100.0, md5(g::text),
	  repeat(md5((-g)::text), 3) FROM generate_series(1, %d) g; CREATE INDEX ON t (customer); CREATE INDEX ON t (at); CREATE INDEX ON t (code)`

const partitions = `PARTITION BY HASH (id); DO $$ BEGIN FOR i IN 0..23 LOOP
	EXECUTE format('CREATE TABLE t%s PARTITION OF t FOR VALUES WITH (MODULUS 24, REMAINDER %1$s)', i); END LOOP; END $$`

func smallTables(count, rows int) (statements []string) {
	for first := 0; first < count; first += 100 {
		statements = append(statements, fmt.Sprintf(`DO $$ BEGIN FOR i IN %d..%d LOOP EXECUTE format('CREATE TABLE t%%s (id serial PRIMARY KEY,
			name text); INSERT INTO t%%1$s (name) SELECT md5(g::text) FROM generate_series(1, %d) g', i); END LOOP; END $$`, first, first+99, rows))
	}
	return statements
}

// BenchmarkImport copies databases into a synchronous cluster of three, beside pg_dump with pg_restore and pgcopydb. All have as many
// jobs. The goals: the copy takes no longer than the faster peer, and half as long with many tables; the proof adds at most half of
// that; and the source is closed for under a second with 300 tables.
func BenchmarkImport(b *testing.B) {
	for _, c := range []struct {
		name       string
		statements []string
	}{
		{"one table/50 MB", []string{fmt.Sprintf(wide, "", 250_000)}}, {"one table/500 MB", []string{fmt.Sprintf(wide, "", 2_500_000)}},
		{"24 partitions/50 MB", []string{fmt.Sprintf(wide, partitions, 250_000)}},
		{"24 partitions/500 MB", []string{fmt.Sprintf(wide, partitions, 2_500_000)}},
		{"300 tables/1000 rows", smallTables(300, 1000)},
		{"3000 tables/100 rows", smallTables(3000, 100)}, {"3000 tables/1000 rows", smallTables(3000, 1000)},
	} {
		b.Run(c.name, func(b *testing.B) {
			all := start(b, pgtest.BinDir(b), sandbox.Options{Sync: true})
			_, err := all.AwaitSyncStandby(all.Ctx)
			all.Must(err)
			for b.Loop() {
				w := all.with(b, "", "")
				for _, sql := range append(c.statements, "VACUUM ANALYZE") {
					w.app(sql)
				}
				w.measure(b)
			}
		})
	}
}

func (w *world) measure(b *testing.B) {
	timed := func(work func()) float64 {
		w.SQL(w.Leader, "CHECKPOINT")
		began := time.Now()
		work()
		return time.Since(began).Seconds()
	}
	peer := func(script string, limit time.Duration) float64 {
		w.SQL(w.Leader, "CREATE DATABASE peer")
		defer w.SQL(w.Leader, "DROP DATABASE peer WITH (FORCE)")
		port, _, _ := w.Leader.Ports()
		ctx, cancel := context.WithTimeout(w.Ctx, limit+time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, "timeout", fmt.Sprint(limit.Seconds()), "bash", "-c", "PATH=$0:$PATH;"+script,
			filepath.Clean(pgtest.BinDir(b)), fmt.Sprintf("postgresql://postgres@127.0.0.1:%d/%s", w.port, w.database),
			fmt.Sprintf("postgresql://postgres:%s@127.0.0.1:%d/peer", w.Password(), port), b.TempDir(), fmt.Sprint(min(max(runtime.NumCPU(), 2), 8)))
		return timed(func() {
			if out, err := cmd.CombinedOutput(); err != nil && cmd.ProcessState.ExitCode() != 124 {
				b.Fatalf("%s: %v\n%s", script, err, out)
			}
		})
	}
	dumped := peer(`pg_dump -Fd -Z0 --no-sync -j$4 -f $3/dump -d $1 && pg_restore -j$4 -d $2 $3/dump`, 10*time.Minute)
	// It is stopped after twice as long as the other peer has taken.
	cloned := peer(`pgcopydb clone --source $1 --target $2 --dir $3 --table-jobs $4 --index-jobs $4`, time.Duration(2*dumped*float64(time.Second)))
	copied := timed(func() { w.does("caught up") })
	out := w.does("complete", "--cut-over")
	printed := func(pattern string) float64 {
		seconds, err := strconv.ParseFloat(regexp.MustCompile(pattern + ` ([0-9.]+) s`).FindStringSubmatch(out)[1], 64)
		w.Must(err)
		return seconds
	}
	w.moved()
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(dumped, "s/pg_dump")
	b.ReportMetric(cloned, "s/pgcopydb")
	b.ReportMetric(copied, "s/copy")
	b.ReportMetric(printed("rows in"), "s/proof")
	b.ReportMetric(printed("is open, after"), "s/closed")
}

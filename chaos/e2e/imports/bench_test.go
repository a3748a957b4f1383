package imports

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// BenchmarkImport moves 1,000 tables and sequences into a synchronous cluster of three, under a writer. The goals are a cut-over
// of at most 5 s, and a first copy that takes at most 1.5 times as long as pg_dump | pg_restore.
func BenchmarkImport(b *testing.B) {
	const large = `CREATE TABLE large%d (id int PRIMARY KEY, n int, filler text);
		INSERT INTO large%[1]d SELECT g, hashint4(g), repeat(md5(g::text), 4) FROM generate_series(1, 1000000) g; CREATE INDEX ON large%[1]d (n);`
	for name, more := range map[string]string{"small tables": "", "and two large ones": fmt.Sprintf(large, 1) + fmt.Sprintf(large, 2)} {
		b.Run(name, func(b *testing.B) {
			all := start(b, pgtest.BinDir(b), sandbox.Options{Sync: true})
			for b.Loop() {
				w := all.with(b, "", more)
				for first := 0; first < 1000; first += 100 {
					w.app(fmt.Sprintf(`DO $$ BEGIN FOR i IN %d..%d LOOP EXECUTE format('CREATE TABLE t%%s (id serial PRIMARY KEY, name text);
						INSERT INTO t%%1$s (name) SELECT md5(g::text) FROM generate_series(1, 1000) g', i); END LOOP; END $$`, first, first+99))
				}
				w.app("VACUUM ANALYZE")
				w.measure(b)
			}
		})
	}
}

func (w *world) measure(b *testing.B) {
	wr := w.write(`DO $$ BEGIN EXECUTE format('INSERT INTO t%s (name) VALUES (''new'')', (random() * 999)::int); END $$`)
	timed := func(work func()) float64 {
		w.SQL(w.Leader, "CHECKPOINT")
		began := time.Now()
		work()
		return time.Since(began).Seconds()
	}
	w.SQL(w.Leader, "CREATE DATABASE piped")
	piped := timed(func() {
		w.run("bash", "-c", `set -o pipefail; "$0"/pg_dump -Fc -Z0 -d "$1" | "$0"/pg_restore -d "$2"`, filepath.Clean(pgtest.BinDir(b)),
			w.sourceAs("app", w.database), w.clusterDSN("piped"))
	})
	w.SQL(w.Leader, "DROP DATABASE piped")
	copied := timed(func() { w.does("caught up") })
	var out string
	command := timed(func() { out = w.does("complete", "--cut-over") })
	closed, err := strconv.ParseFloat(regexp.MustCompile(`is open, after ([0-9.]+) s`).FindStringSubmatch(out)[1], 64)
	w.Must(err)
	wr.stop()
	w.moved()
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(copied/piped, "copy/dump")
	b.ReportMetric(command, "s/cut-over")
	b.ReportMetric(closed, "s/outage")
	verdict := map[bool]string{true: "met", false: "MISSED"}
	load, _ := os.ReadFile("/proc/loadavg") // only for the report
	b.Logf("first copy %.1f s, pg_dump | pg_restore %.1f s: goal of 1.5 times %s; "+
		"cut-over %.1f s, with an outage of %.1f s: goal of 5 s %s; load %.4s",
		copied, piped, verdict[copied <= 1.5*piped], command, closed, verdict[command <= 5], load)
}

package cutover

import (
	"fmt"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/workload"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The goal is that the estimate of `pg-upgrade --check` is within a factor of two of the outage that a client sees. Run it
// with -benchtime 1x, and with TMPDIR on a disk.
func BenchmarkUpgradeEstimate(b *testing.B) {
	for _, c := range []struct {
		name, transfer             string
		tables, objects, megabytes int
	}{
		{"empty", "--link", 0, 0, 0},
		{"tables", "--link", 2000, 0, 0},
		{"objects", "--link", 0, 50_000, 0},
		{"bytes", "--copy", 0, 0, 1000},
	} {
		b.Run(c.name, func(b *testing.B) {
			s, cell := newSite(b, time.Hour), cell{store: sandbox.RaftStore}
			s.start(cell, s.options(cell, pgtest.BinDirOf(b, oldMajor)))
			for i := 0; i < c.tables; i += 100 {
				s.SQL(s.Leader, fmt.Sprintf(`DO $$ BEGIN FOR i IN %d..%d LOOP
					EXECUTE format('CREATE TABLE t%%s (id int PRIMARY KEY, note text)', i); END LOOP; END $$`, i, i+99))
			}
			s.SQL(s.Leader, fmt.Sprintf("SELECT count(lo_create(0)) FROM generate_series(1, %d)", c.objects))
			s.fill(c.megabytes)
			writer := workload.NewWriter(workload.WriterConfig{DSN: s.DSN(), Nodes: s.PortNames(), Origin: time.Now()})
			var writing sync.WaitGroup
			b.Cleanup(writing.Wait)
			began := time.Now()
			writing.Go(func() { _ = writer.Run(b.Context()) }) // Await below fails if it does
			s.Must(writer.Await(s.Ctx, 1, 0))
			said := s.regent(s.Leader, 0, "Estimated outage", "pg-upgrade", "--to-bin", pgtest.BinDirOf(b, newMajor), c.transfer, "--force")
			s.Must(writer.Await(s.Ctx, 1, time.Since(began)))
			m := regexp.MustCompile(`Estimated outage: about (\d+) (s|min)`).FindStringSubmatch(said)
			estimate, err := strconv.ParseFloat(m[1], 64)
			s.Must(err)
			if m[2] == "min" {
				estimate *= 60
			}
			b.ReportMetric(estimate, "s-estimated")
			b.ReportMetric(writer.Log().LongestGap(0, time.Since(began)).Length().Seconds(), "s-seen")
			b.ReportMetric(0, "ns/op")
		})
	}
}

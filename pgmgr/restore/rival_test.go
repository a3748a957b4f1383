package restore

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestASecondHistoryIsToldFromWhatAFailoverOrARestoreHasLeft(t *testing.T) {
	t.Parallel()
	const size, failover, aimed = 16 << 20, "\tno recovery target specified", "\tbefore 2026-01-01 10:00:00+00"
	const twice = "1\t0/3000000" + failover + "\n2\t0/4000000" + failover
	left := func(tl events.Timeline, at int64, end events.LSN) string {
		return departure{left: tl, at: time.Unix(at, 0), end: end, nextXID: 1}.record() + "\n"
	}
	type segment struct{ timeline, number, archived int64 }
	// Timeline N begins at second 100 × N. listed and probed are the rivals that are found with times and without.
	for name, c := range map[string]struct {
		timeline       events.Timeline
		history        string
		segments       []segment
		listed, probed events.Timeline
	}{
		"a failover":                  {2, "1\t0/3000100" + failover, []segment{{1, 2, 250}, {1, 3, 250}, {2, 3, 260}}, 0, 0},
		"a failover that lost WAL":    {2, "1\t0/3000100" + failover, []segment{{1, 4, 190}}, 0, 1},
		"a rehearsal":                 {2, "1\t0/3000000" + failover, []segment{{1, 3, 250}, {2, 3, 210}}, 1, 1},
		"a recorded rehearsal":        {2, "1\t0/3000000" + failover + left(1, 190, 0), []segment{{1, 3, 195}}, 1, 1},
		"a rehearsal that fails over": {3, twice, []segment{{1, 3, 250}}, 1, 1},
		"a rehearsal to a time":       {2, "1\t0/3000100" + aimed, []segment{{1, 4, 150}}, 1, 1},
		"a rehearsal that is over":    {3, "1\t0/5000100" + failover, []segment{{2, 3, 210}}, 0, 0},
		"a rehearsal that goes on":    {3, "1\t0/5000100" + failover, []segment{{2, 3, 310}}, 2, 0},
		"a restore":                   {2, "1\t0/3000100" + aimed + left(1, 190, 0x5000028), []segment{{1, 4, 150}, {1, 5, 250}}, 0, 0},
		"a restore after a crash":     {2, "1\t0/3000100" + aimed + left(1, 190, 0), []segment{{1, 4, 150}}, 0, 0},
		"a restore of a copy":         {2, "1\t0/3000100" + aimed + left(1, 190, 0x5000028), []segment{{1, 6, 250}}, 1, 1},
		"the operator has chosen":     {3, twice + left(2, 290, 0), []segment{{1, 3, 250}}, 0, 0},
	} {
		lineage, err := pgdata.ParseHistory(c.history)
		if err != nil {
			t.Fatal(err)
		}
		wal, names, on := archivedWAL{}, []string{}, course{timeline: c.timeline, lineage: lineage}
		for _, s := range c.segments {
			names = append(names, fmt.Sprintf("%08X%016X", s.timeline, s.number))
			wal[[24]byte([]byte(names[len(names)-1]))] = s.archived
		}
		listed := wal.rival(on, size, map[events.Timeline]time.Time{2: time.Unix(200, 0), 3: time.Unix(300, 0)})
		probed := probeRival(on, pgdata.Control{WALSegmentSize: size}, func(name string) bool { return slices.Contains(names, name) })
		if listed.timeline != c.listed || probed.timeline != c.probed {
			t.Errorf("%s: a listing finds timeline %d, and probing %d", name, listed.timeline, probed.timeline)
		}
	}
}

// A primary that is cut off may archive a segment just after the failover. Only both times show the operator which is which.
func TestTheRefusalOfTwoHistoriesSaysWhenEachHasEnded(t *testing.T) {
	t.Parallel()
	lineage, err := pgdata.ParseHistory("1\t0/3000000\tno recovery target specified")
	if err != nil {
		t.Fatal(err)
	}
	wal, on := archivedWAL{}, course{timeline: 2, lineage: lineage}
	for name, at := range map[string]int64{
		"000000010000000000000003": 201, "000000020000000000000003": 260, "000000020000000000000004": 9000,
	} {
		wal[[24]byte([]byte(name))] = at
	}
	said := wal.rival(on, 16<<20, map[events.Timeline]time.Time{2: time.Unix(200, 0)}).beside(on).Error()
	want := "timeline 1 has gone on until " + LogTime(time.Unix(201, 0)) + ", and timeline 2 until " + LogTime(time.Unix(9000, 0))
	if !strings.Contains(said, want) {
		t.Errorf("%q lacks %q", said, want)
	}
}

package restore

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/walread"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// In these archives, segment N is written in minute N, and its last commit is half a second after second 50. A timeline that a
// restore has begun is later by a number of minutes. A backup ends at second 10.
func TestThePeriodsFollowTheBackupsAndTheArchive(t *testing.T) {
	t.Parallel()
	const size, failover = 16 << 20, "1\t0/14800000\tno recovery target specified\n" // in segment 20
	day := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	restore := "1\t0/F800000\tbefore 2026-01-01 00:15:30+00" + departure{left: 1, at: day.Add(31 * time.Minute)}.record() + "\n"
	for _, c := range []struct {
		name, history string
		late          int
		// backups are TIMELINE:FIRST-LAST, and begin a new set with F. wal has the same ranges.
		backups, wal, noCommits, unusable, want string
	}{
		{name: "one chain", backups: "F1:2-3 1:10-10", wal: "1:1-30", want: "03:11-30:50"},
		{name: "an expired beginning", backups: "F1:2-3 F1:10-10", wal: "1:10-30", want: "10:11-30:50"},
		{name: "a gap", backups: "F1:2-3 1:10-10", wal: "1:1-6 1:8-30", want: "03:11-06:50 10:11-30:50"},
		{name: "a gap after the last backup", backups: "F1:2-3", wal: "1:1-6 1:8-30", want: "03:11-06:50 gap 000000010000000000000007"},
		{name: "a gap in a backup", backups: "F1:2-3 1:10-12", wal: "1:1-10 1:12-30", want: "03:11-10:50 gap 00000001000000000000000B"},
		{name: "a long transaction", backups: "F1:2-3", wal: "1:1-30", noCommits: "1:25-30", want: "03:11-24:50"},
		{name: "a very long one", backups: "F1:2-3", wal: "1:1-100", noCommits: "1:41-100", want: "03:11-36:50"},
		{name: "idle since the first backup", backups: "F1:2-3", wal: "1:1-4", noCommits: "1:2-4"},
		{name: "idle since before the last", backups: "F1:2-3 1:10-10", wal: "1:1-10", noCommits: "1:6-10", want: "03:11-05:50"},
		{name: "a set that doesn't restore", backups: "F1:2-3 F1:10-10 1:12-12 F1:20-20", wal: "1:1-30", unusable: "F1:10-10",
			want: "03:11-10:10 20:11-30:50"},
		{name: "a failover", history: failover, backups: "F1:2-3 2:25-25", wal: "1:1-19 2:20-30", want: "03:11-30:50"},
		{name: "a former primary's later WAL", history: failover, backups: "F1:2-3", wal: "1:1-40 2:20-22", want: "03:11-22:50"},
		{name: "the new timeline lacks its beginning", history: failover, backups: "F1:2-3", wal: "1:1-25 2:21-30",
			want: "03:11-19:50 gap 000000020000000000000014"},
		{name: "a restore", history: restore, late: 20, backups: "F1:2-3 F1:20-20", wal: "1:1-30 2:15-25", want: "03:11-30:50 31:01-45:50"},
		{name: "a restore whose backup has expired", history: restore, late: 20, backups: "F1:20-20 F2:18-18", wal: "1:20-30 2:15-25",
			want: "20:11-30:50 38:11-45:50"},
	} {
		minute := func(tl, n int) time.Time { return day.Add(time.Duration(n+(tl-1)*c.late) * time.Minute) }
		name := func(tl, n int) string { return fmt.Sprintf("%08X%016X", tl, n) }
		each := func(ranges string, visit func(word string, tl, first, last int)) {
			for word := range strings.FieldsSeq(ranges) {
				var tl, first, last int
				if _, err := fmt.Sscanf(strings.TrimPrefix(word, "F"), "%d:%d-%d", &tl, &first, &last); err != nil {
					t.Fatal(err)
				}
				visit(word, tl, first, last)
			}
		}
		s, commits, set := surveyor{wal: archivedWAL{}, size: size, unusable: []string{c.unusable}}, map[string]time.Time{}, ""
		s.lastCommit = func(segment string) (time.Time, error) { return commits[segment], nil }
		each(c.wal, func(_ string, tl, first, last int) {
			for n := first; n <= last; n++ {
				s.wal[[24]byte([]byte(name(tl, n)))], commits[name(tl, n)] = 1, minute(tl, n).Add(50500*time.Millisecond)
			}
		})
		each(c.noCommits, func(_ string, tl, first, last int) {
			for n := first; n <= last; n++ {
				delete(commits, name(tl, n))
			}
		})
		each(c.backups, func(word string, tl, first, last int) {
			var k backup
			k.Label = set + "_" + word
			if word[0] == 'F' {
				k.Label, set = word, word
			}
			k.Archive.Start, k.Archive.Stop, k.Timestamp.Stop = name(tl, first), name(tl, last), minute(tl, last).Unix()+10
			k.LSN.Stop = events.LSN(last*size + 1).String()
			s.all = append(s.all, k)
		})
		lineage, _ := pgdata.ParseHistory(c.history) // a wrong one fails the case
		r, err := s.reach(chronology{oldest: time.Unix(s.all[0].Timestamp.Stop, 0),
			archived: func(tl events.Timeline) (pgdata.Lineage, bool) { return lineage, tl == 2 && c.history != "" }})
		var got []string
		for _, p := range r.Periods {
			got = append(got, p.From.Format("04:05-")+p.To.Format("04:05"))
		}
		if r.Gap != "" {
			got = append(got, "gap", r.Gap)
		}
		if strings.Join(got, " ") != c.want || err != nil {
			t.Errorf("%s: got %q and %v, want %q", c.name, got, err, c.want)
		}
	}
}

func TestOnlyWholeSegmentsOfAWholeListingCount(t *testing.T) {
	t.Parallel()
	const listing = `{".":{"type":"path"},"0000000100000000":{"type":"path"},"00000002.history":{"type":"file","time":1},
"0000000100000000/000000010000000000000001-5c9d.gz":{"type":"file","size":17,"time":42},
"0000000100000000/000000010000000000000002.00000028.backup":{"type":"file","time":1},
"0000000100000000/000000010000000000000003.partial-cff4.gz":{"type":"file","time":1},
"0000000100000000/000000010000000000000004-c51d.gz.pgbackrest.tmp":{"type":"file","time":1}}`
	wal := archivedWAL{}
	if err := wal.read(strings.NewReader(listing)); err != nil || len(wal) != 1 || wal[[24]byte([]byte("000000010000000000000001"))] != 42 {
		t.Errorf("got %v and %v", wal, err)
	}
	for length := range len(listing) {
		if wal.read(strings.NewReader(listing[:length])) == nil {
			t.Errorf("the first %d bytes pass for a listing", length)
		}
	}
}

func TestTheTimeOfACommitIsFoundBehindAnyHeader(t *testing.T) {
	t.Parallel()
	stamp, want := binary.NativeEndian.AppendUint64(nil, 1_500_000), time.Date(2000, 1, 1, 0, 0, 1, 5e8, time.UTC)
	for _, headers := range [][]byte{{255, 8}, {254, 8, 0, 0, 0}, {253, 1, 0, 255, 8}, {253, 255, 0, 252, 255, 1, 2, 3, 255, 8}} {
		c := walread.Content{Manager: 1, Info: 0x80, Body: append(headers, stamp...)}
		if got := endOfTransaction(c); !got.Equal(want) {
			t.Errorf("%v: got %v", headers, got)
		}
		c.Info = 0x10
		if !endOfTransaction(c).IsZero() {
			t.Error("PREPARE counts, at which no recovery stops")
		}
		c.Info, c.Body = 0, c.Body[:len(c.Body)-1]
		if !endOfTransaction(c).IsZero() {
			t.Errorf("%v: a short record has a time", headers)
		}
	}
}

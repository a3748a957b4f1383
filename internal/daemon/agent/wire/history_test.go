package wire

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

func TestHistoryKeepsWhatTheStoreKnows(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	known := []events.HistoryLine{{Timeline: 1, LSN: 100, Reason: "no recovery target specified", Timestamp: "then", NewLeader: "pg02"}}
	local := []events.HistoryLine{
		{Timeline: 1, LSN: 100, Reason: "no recovery target specified"},
		{Timeline: 2, LSN: 200, Reason: "no recovery target specified"},
	}
	got := mergeHistory(known, local, "pg01", now, 0)
	if len(got) != 2 || got[0].NewLeader != "pg02" || got[0].Timestamp != "then" {
		t.Fatalf("%+v", got)
	}
	if got[1].NewLeader != "pg01" || got[1].Timestamp != "2026-01-02T03:04:05.000000+00:00" {
		t.Errorf("the newest switch: %+v", got[1])
	}
	// A switch that ended elsewhere is another switch.
	other := []events.HistoryLine{{Timeline: 1, LSN: 99, NewLeader: "pg03", Timestamp: "never"}}
	if got := mergeHistory(other, local, "pg01", now, 0); got[0].NewLeader != "" {
		t.Errorf("took the leader of another history: %+v", got[0])
	}
	// A timeline that this history skips was another member's.
	passed := mergeHistory(known, withoutGaps(local[:1], 3), "pg01", now, 0)
	if len(passed) != 2 || passed[0].NewLeader != "pg02" || passed[1].Timeline != 2 || passed[1].LSN != 100 || passed[1].NewLeader != "pg01" {
		t.Errorf("with a gap: %+v", passed)
	}
	if got := mergeHistory(known, local, "pg01", now, 1); len(got) != 1 || got[0].Timeline != 2 {
		t.Errorf("max_timelines_history 1 keeps %+v", got)
	}
	// A history that is too large for the store loses its oldest lines.
	long := make([]events.HistoryLine, 5000)
	for i := range long {
		long[i] = events.HistoryLine{Timeline: events.Timeline(i + 1), LSN: events.LSN(i), Reason: "no recovery target specified",
			Timestamp: now.Format(time.RFC3339Nano), NewLeader: "pg01"}
	}
	kept := mergeHistory(nil, long, "pg01", now, 0)
	if size := len(dcs.EncodeHistory(kept)); size > historyMax || size < historyMax/2 || kept[len(kept)-1].Timeline != 5000 {
		t.Errorf("of 5000 timelines %d are kept, %d bytes, the last one %d", len(kept), size, kept[len(kept)-1].Timeline)
	}
	// Written again, nothing changes.
	again := mergeHistory(got, local, "pg09", now.Add(time.Hour), 0)
	if fmt.Sprint(again) != fmt.Sprint(got) {
		t.Errorf("%+v became %+v", got, again)
	}
}

// Patroni before 2.1 has no status key. An invalid version doesn't count as one of those.
func TestOldPatronisReadOptime(t *testing.T) {
	for version, want := range map[string]bool{
		"1.6.5": true, "2.0.2": true, "2.1.0": false, "3.0.2": false, "4.1.4": false, "": false, "x": false,
	} {
		if got := readsOptimeKey(events.Member{Version: version}); got != want {
			t.Errorf("%q: %v", version, got)
		}
	}
}

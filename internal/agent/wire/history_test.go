package wire

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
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

func TestTheHistoryKeyIsMadeFromTheStoresLinesAndTheServers(t *testing.T) {
	s := &fsm.State{Self: "pg01"}
	s.Store.View.History.Lines = []events.HistoryLine{{Timeline: 1, LSN: 100, Timestamp: "then", NewLeader: "pg02"}}
	local := []events.HistoryLine{{Timeline: 1, LSN: 100}, {Timeline: 2, LSN: 200, Timestamp: "later"}}
	const first, gap = `[1,100,"","then","pg02"],[2,200,"","later"],`, `[3,200,"begun by another member, and given up","later"],`
	const last = `[4,200,"begun by another member, and given up","0001-01-01T00:00:00.000000+00:00","pg01"]`
	for keep, want := range map[int]string{0: first + gap + last, 9: first + gap + last, 2: gap + last} {
		s.Settings.MaxTimelinesHistory = keep
		if got := History(s, fsm.WriteHistory{Timeline: 5}, local, time.Time{}).Writes[0].Value; string(got) != "["+want+"]" {
			t.Errorf("with max_timelines_history %d: %s", keep, got)
		}
	}
	full := []events.HistoryLine{{Timeline: 1, NewLeader: "pg01"}}
	full[0].Reason = strings.Repeat("x", historyMax-len(dcs.EncodeHistory(full)))
	if len(mergeHistory(nil, full, "pg01", time.Time{}, 0)) != 1 {
		t.Error("a history that just fits is cut")
	}
}

package agent

import (
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/explain/replay"
)

func TestAViewsRecordDoesNotGrowWithTheTimelines(t *testing.T) {
	d := newDiary(t)
	d.begin()
	var all []events.HistoryLine
	for tl := range events.Timeline(1000) {
		all = append(all, events.HistoryLine{Timeline: tl + 1, LSN: 1000 + events.LSN(tl), Reason: "no recovery target specified"})
	}
	for _, c := range []struct {
		what  string
		lines []events.HistoryLine
		small bool
	}{
		{"the first view", all[:998], false},
		{"the same history", all[:998], true},
		{"no history", nil, true},
		{"it is back", all[:998], false},
		{"its start is cut off", all[1:998], false},
		{"its end is cut off", all[1:997], true},
		{"its last line is another", slices.Concat(all[1:996], all[999:]), true},
		{"new timelines", all[1:], true},
	} {
		view := d.state.Store.View
		view.Revision++
		view.History = events.History{Version: view.Revision, Lines: c.lines, Raw: dcs.EncodeHistory(c.lines)}
		seen := withoutKnownHistory(events.ClusterObserved{View: view}, d.state.Store.View.History)
		if record, err := events.Marshal(seen); err != nil || c.small && len(record) > 2000 {
			t.Errorf("%s: %d bytes, %v", c.what, len(record), err)
		}
		d.take(time.Millisecond, seen)
		if !slices.Equal(d.state.Store.View.History.Lines, c.lines) || seen.View.History.Timeline() != view.History.Timeline() {
			t.Errorf("%s: the history has changed on its way", c.what)
		}
	}
	d.r.flush(d.state)
	d.close()
	if resumed, err := replay.Resume(d.open()); err != nil || d.encoded(resumed) != d.encoded(d.state) {
		t.Errorf("the journal gives another state: %v", err)
	}
}

package cutover

import (
	"context"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
)

// unstamped is data from a backup that was made before the restore.
type unstamped struct {
	Server
	timeline events.Timeline
	shelved  bool
}

func (*unstamped) Stamp() string         { return "" }
func (*unstamped) Unshelve(string) error { return nil }

func (*unstamped) Programs(context.Context, cutover.Generation) (map[int]string, error) {
	return map[int]string{}, nil
}

func (u *unstamped) Reach(context.Context) cutover.Reach { return cutover.Reach{Timeline: u.timeline} }

func (u *unstamped) Shelve(context.Context, string) error {
	u.shelved = true
	return nil
}

func TestAFinishedRestoreMovesOnlyOlderDataAndDoesNotDeleteIt(t *testing.T) {
	for timeline, moved := range map[events.Timeline]bool{0: true, 2: true, 3: false, 4: false} {
		r := restoring(cutover.Finished)
		r.Change.Members, r.Change.Timeline = []events.NodeName{"a"}, 3
		m, _ := member(t, r, cutover.Note{Record: r, Suspended: true})
		s, data := cutover.Situation{Self: "a", Record: r, Note: m.Note()}, &unstamped{timeline: timeline}
		must(t, (&job{Member: m, situation: s, change: &r.Change, pg: data}).exchange(t.Context()))
		s.Note = m.Note()
		if data.shelved != moved || s.MayDeleteRetained() {
			t.Errorf("on timeline %d: moved: %t, may be deleted: %t", timeline, data.shelved, s.MayDeleteRetained())
		}
		s.Record.Serial++
		if !s.MayDeleteRetained() {
			t.Errorf("on timeline %d: another --finish does not delete it", timeline)
		}
	}
}

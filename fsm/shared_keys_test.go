package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// The watch can deliver a write before its outcome arrives. No further view need follow then.
func TestTheNextWriteOfASharedKeyWaitsOnlyUntilAViewShowsTheLast(t *testing.T) {
	const earlier, shown = 10, 20 // the revisions of the write before, and of the view
	for name, c := range map[string]struct {
		class    events.Class
		revision events.Revision
		waits    bool
	}{
		"the view shows it":         {events.Done, shown, false},
		"the view is newer":         {events.Done, shown - 1, false},
		"the view is older":         {events.Done, shown + 1, true},
		"it changed nothing":        {events.Done, earlier, true},
		"its revision is not known": {events.Done, 0, true},
		"it was refused":            {events.Refused, shown, true},
	} {
		e := &effects{State: &State{Now: 3, Settings: events.Settings{LoopWait: 10 * time.Second}}}
		e.Store.TendedAt, e.Store.Tended, e.Store.At, e.Store.View.Revision = 1, earlier, 2, shown
		e.calledStore(events.ActionFinished{Action: WriteHistory{}.Kind(), Class: c.class, Result: events.Result{Revision: c.revision}})
		e.once(WriteSync{})
		if (len(e.out) == 0) != c.waits {
			t.Errorf("%s: the actions are %v", name, e.out)
		}
	}
}

package cutover

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/explain/replay"
)

// reworded is an error with other words.
type reworded struct{ error }

func (reworded) Error() string   { return "other words" }
func (r reworded) Unwrap() error { return r.error }

func TestTheJournalSaysThatAStepWasOvertakenWhateverTheWords(t *testing.T) {
	for _, c := range []struct {
		err  error
		want bool
	}{
		{reworded{ErrOvertaken}, true},
		{errors.New("the cluster has gone on meanwhile"), true}, // all that an older release has journaled
		{errors.New("no space left on device"), false},
	} {
		j := &DiskJournal{Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
		j.Decided(cutover.Situation{}, cutover.Decision{Step: cutover.Lead})
		j.Ended(cutover.Lead, c.err)
		j.Close()
		if steps, err := replay.Steps(j.Dir); err != nil || len(steps) != 1 || steps[0].Overtaken != c.want {
			t.Errorf("%v: want %t: %+v, %v", c.err, c.want, steps, err)
		}
	}
}

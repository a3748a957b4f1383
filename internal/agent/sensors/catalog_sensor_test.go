package sensors

import (
	"testing"
	"time"

	"github.com/pgregent/regent/internal/health"
)

func TestSessionsThatCannotBeReadAreNotCalledWell(t *testing.T) {
	var s Catalog
	if _, sessions := s.Latest(); sessions.Unread {
		t.Error("a server that is not probed counts as unread")
	}
	s.latest.Store(&catalogResult{at: time.Now(), open: &health.Import{}, sampled: time.Now().Add(-validFor)})
	open, sessions := s.Latest()
	if problems := sessions.Problems("a"); open == nil || len(problems) != 1 || problems[0].Code != health.NotChecked {
		t.Errorf("the import is %v, and the problems are %v", open, problems)
	}
}

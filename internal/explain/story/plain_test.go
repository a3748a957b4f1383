package story

import (
	"testing"

	"github.com/pgregent/regent/fsm"
)

// The name of the second operation ends with that of the first.
func TestTheStartAndTheRestartOfAStandbyAreSaidPlainly(t *testing.T) {
	for kind, want := range map[string]string{
		fsm.StartStandby{}.Kind():   "PostgreSQL is starting",
		fsm.RestartStandby{}.Kind(): "PostgreSQL is being restarted to change its upstream",
	} {
		if got := Plain(kind + " is under way"); got != want {
			t.Errorf("%s: got %q", kind, got)
		}
	}
}

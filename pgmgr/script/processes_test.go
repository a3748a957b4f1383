package script

import (
	"os"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

func TestAProcessThatCannotBeReadIsNotGone(t *testing.T) {
	known, unknown := identify(os.Getpid()), process{}
	err := procs.WithFiles(0, func() {
		unknown = identify(os.Getpid())
		if known.gone() {
			t.Error("it is gone while it can't be read")
		}
	})
	if err != nil || unknown.gone() {
		t.Errorf("it is gone once it can be read (%v)", err)
	}
}

package cmdline

import (
	"io"
	"testing"

	"github.com/pgregent/regent/internal/client/session"
)

func TestOnlyATerminalGetsWrappedAndColouredText(t *testing.T) {
	const line = " WARNING [lagging] b is behind, so run `regent list demo` now."
	const wrapped = " [lagging] b is\n   behind, so run\n   `regent list demo` now."
	for _, c := range []struct {
		columns int
		environ []string
		want    string
	}{
		{0, nil, line},
		{26, nil, " \x1b[1;33mWARNING\x1b[0m" + wrapped},
		{26, []string{"NO_COLOR=1"}, " WARNING" + wrapped},
		{26, []string{"TERM=dumb"}, " WARNING" + wrapped},
	} {
		a := &session.App{Env: session.Env{Environ: c.environ, Columns: func(io.Writer) int { return c.columns }}}
		if got := ScreenOf(a, io.Discard).Line(line); got != c.want {
			t.Errorf("%d columns, %v: %q", c.columns, c.environ, got)
		}
	}
}

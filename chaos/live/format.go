package live

import (
	"errors"
	"fmt"
	"io"
	"time"
)

// ErrViolation is wrapped by the error of a run that saw a guarantee broken or a budget exceeded. The cluster's directory
// is kept then.
var ErrViolation = errors.New("a guarantee was broken")

// Printf writes a report or progress. A reader that has gone away is no reason to stop, so errors are dropped.
func Printf(w io.Writer, format string, args ...any) { _, _ = fmt.Fprintf(w, format, args...) }

// Seconds formats a duration for a table.
func Seconds(d time.Duration) string {
	if d < 10*time.Second {
		return fmt.Sprintf("%.2f s", d.Seconds())
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}

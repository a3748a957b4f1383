package testbed

import (
	"errors"
	"fmt"
	"os"
)

// refusedEnv tells the tests why they run outside of any namespaces.
const refusedEnv = "REGENT_HOSTS_REFUSED"

// Run runs the tests in namespaces and returns their exit code. Pass it to pgtest.MainIn. If namespaces are
// unavailable, the tests run without them, and Refused returns the reason.
func Run(tests func() int) int {
	inside, code, err := Enter()
	switch {
	case inside:
		return tests()
	case errors.Is(err, ErrUnavailable):
		if err := os.Setenv(refusedEnv, err.Error()); err != nil {
			return 1
		}
		return tests()
	case err != nil:
		_, _ = fmt.Fprintln(os.Stderr, "hosts:", err)
		return max(code, 1)
	default:
		return code
	}
}

// Refused returns why namespaces are unavailable, or nil. Tests pass the reason to pgtest.Need.
func Refused() error {
	if why := os.Getenv(refusedEnv); why != "" {
		return errors.New(why)
	}
	return nil
}

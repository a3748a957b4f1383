package dcstest

import (
	"github.com/pgregent/regent/internal/sandbox/procs"
)

// FreePort returns a port of 127.0.0.1 for a test's server, reserved as long as this process runs. It is below the
// kernel's range for outgoing connections, so none of those takes it before the server has started.
func FreePort() (int, error) {
	p, err := procs.TakePort(11000, 31999)
	return p.Number, err
}

package interop

import (
	"flag"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testcluster"
)

// The tests mostly wait for leases. So up to three run in parallel even on two cores, unless -parallel is given.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "3"); err != nil {
		panic(err)
	}
	testcluster.Main(m, testcluster.Former()...)
}

package interop

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/storetest"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The tests mostly wait for leases. So up to three run in parallel even on two cores, unless -parallel is given.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "3"); err != nil {
		panic(err)
	}
	flag.Parse()
	var former []string
	if !testing.Short() && !pgtest.Inside() {
		cmd := exec.Command("../../../scripts/former-release.sh")
		cmd.Stderr = os.Stderr
		out, err := cmd.Output()
		if err == nil {
			former = append(former, strings.TrimSpace(string(out)))
		} else {
			fmt.Fprintf(os.Stderr, "release %s can't be built: %v\n", release, err) // its tests fail
		}
	}
	storetest.Main(m, former...)
}

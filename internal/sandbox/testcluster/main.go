package testcluster

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pgregent/regent/dcs/consul/consultest"
	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// Main runs a package's tests with regent, regent-keeper, the further packages in build, and the store servers that
// this host has. A missing server is reported by the test that needs it.
//
// PostgreSQL refuses to run as root, so the tests may run as a user who can't read the home directory in which the servers were
// built. So they are copied next to the test binary, where etcdtest and consultest find them.
func Main(m *testing.M, build ...string) {
	build = append([]string{"./cmd/regent", "./cmd/regent-keeper"}, build...)
	if path, err := etcdtest.Find(etcdtest.V37); err == nil {
		build = append(build, path)
	}
	if path, err := consultest.Find(); err == nil {
		build = append(build, path)
	}
	pgtest.Main(m, build...)
}

// Former builds the latest release, and returns its directory as an argument for Main. If that fails, the tests that need it fail.
func Former() []string {
	flag.Parse()
	if testing.Short() || pgtest.Inside() {
		return nil
	}
	cmd := exec.Command("../../../scripts/former-release.sh")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		fmt.Fprintln(os.Stderr, "the latest release can't be built:", err)
		return nil
	}
	return []string{strings.TrimSpace(string(out))}
}

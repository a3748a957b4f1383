package daemon

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

var debianUnit = regexp.MustCompile(`(?m)/(postgresql@[^/\n]+\.service)$`)

// debianUnitOf names the unit of Debian's packages in which the server of a data directory runs. It is empty if there is
// none, or if it is masked. When its postmaster exits, such a unit runs `pg_ctlcluster stop`, which stops the next one.
func debianUnitOf(dataDir string) string {
	lock, _ := os.ReadFile(filepath.Join(dataDir, "postmaster.pid")) // without it no server runs
	pid, _, _ := strings.Cut(string(lock), "\n")
	if pid == "" {
		return ""
	}
	groups, _ := os.ReadFile(filepath.Join("/proc", pid, "cgroup")) // nor without this
	unit := debianUnit.FindSubmatch(groups)
	if unit == nil {
		return ""
	}
	for _, name := range []string{string(unit[1]), "postgresql@.service"} {
		if to, err := os.Readlink(filepath.Join("/etc/systemd/system", name)); err == nil && to == os.DevNull {
			return ""
		}
	}
	return string(unit[1])
}

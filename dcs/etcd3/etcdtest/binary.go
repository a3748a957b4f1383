package etcdtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Version is a version of etcd to test with.
type Version string

// These are the versions: Debian's package, and the one that internal/tools/etcd builds.
const (
	V34 Version = "3.4"
	V37 Version = "3.7"
)

// Binary returns the path of a server of this version. Without one the test is skipped with
// the reason, and fails where CI is set. REGENT_ETCD_34 and REGENT_ETCD_37 name others.
func Binary(tb testing.TB, v Version) string {
	tb.Helper()
	path, err := Find(v)
	switch {
	case err == nil:
		return path
	case os.Getenv("CI") != "":
		tb.Fatalf("etcd %s: %v", v, err)
	default:
		tb.Skipf("etcd %s: %v", v, err)
	}
	return ""
}

// Variable names the environment's variable for the path of a server of this version.
func (v Version) Variable() string { return "REGENT_ETCD_" + strings.ReplaceAll(string(v), ".", "") }

// Find returns the path of a server of this version. It tries the one that the variable names, one next to this binary
// (see testcluster.Main), one that was built, and the one in PATH.
func Find(v Version) (string, error) {
	var candidates []string
	if named := os.Getenv(v.Variable()); named != "" {
		candidates = append(candidates, named)
	}
	if self, err := os.Executable(); err == nil {
		candidates = append(candidates, filepath.Join(filepath.Dir(self), "etcd"))
	}
	if cache, err := cacheDir(); err == nil {
		built, err := filepath.Glob(filepath.Join(cache, "regent", "etcd-"+string(v)+".*", "etcd"))
		if err != nil {
			return "", err
		}
		candidates = append(candidates, built...)
	}
	candidates = append(candidates, "etcd")
	for _, c := range candidates {
		path, err := exec.LookPath(c)
		if err != nil {
			continue
		}
		out, err := exec.Command(path, "--version").Output()
		if err == nil && strings.HasPrefix(string(out), "etcd Version: "+string(v)+".") {
			return path, nil
		}
	}
	return "", fmt.Errorf("no such server is installed (`scripts/setup.sh servers` gets it)")
}

func cacheDir() (string, error) {
	if dir := os.Getenv("XDG_CACHE_HOME"); dir != "" {
		return dir, nil
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".cache"), err
}

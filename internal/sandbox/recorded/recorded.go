// Package recorded unpacks data that earlier releases have stored, for tests that open it with the current code.
package recorded

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// Unpack extracts a .tar.gz archive into a new directory and returns that.
func Unpack(tb testing.TB, archive string) string {
	tb.Helper()
	dir := tb.TempDir()
	if out, err := exec.Command("tar", "xzf", archive, "-C", dir).CombinedOutput(); err != nil {
		tb.Fatalf("unpack %s: %v: %s", filepath.Base(archive), err, out)
	}
	return dir
}

package child

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// Trusted reports whether this process may run a binary. For root, that and all directories above it must belong to root, and
// nobody else may be able to write to them. A bare name is trusted, because the PATH is the caller's own.
//
// Root must not run what another user has chosen. The agent's user may be able to set postgresql.bin_dir, and writes the note
// of a major upgrade, which names binaries too.
func Trusted(path string) bool {
	if os.Geteuid() != 0 || !strings.Contains(path, "/") {
		return true
	}
	for ; filepath.IsAbs(path); path = filepath.Dir(path) {
		info, err := os.Stat(path)
		if err != nil || info.Sys().(*syscall.Stat_t).Uid != 0 || info.Mode().Perm()&0o022 != 0 {
			return false
		}
		if path == "/" {
			return true
		}
	}
	return false
}

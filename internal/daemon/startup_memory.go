package daemon

import (
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// startupDuration is how long after its start an agent or a witness has reached its steady state.
const startupDuration = 10 * time.Second

// releaseStartupMemory returns the memory that only the start needed. Most of it is pages of the binary: package
// initialization touches nearly all of them, and only a few are used afterwards. A page that is needed again
// comes from the kernel's page cache.
func releaseStartupMemory(log *slog.Logger) {
	debug.FreeOSMemory()
	if err := releaseBinaryPages(); err != nil {
		log.Debug("the binary's pages stay in memory", "err", err)
	}
}

// releaseBinaryPages drops the read-only pages of the running binary from the process's memory.
func releaseBinaryPages() error {
	self, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return err
	}
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(maps)) {
		var from, to uintptr
		var rights string
		if _, err := fmt.Sscanf(line, "%x-%x %s", &from, &to, &rights); err != nil {
			return fmt.Errorf("/proc/self/maps: %q: %w", line, err)
		}
		if !strings.HasSuffix(line, " "+self+"\n") || strings.Contains(rights, "w") {
			continue
		}
		if _, _, errno := unix.Syscall(unix.SYS_MADVISE, from, to-from, unix.MADV_DONTNEED); errno != 0 {
			return fmt.Errorf("madvise: %w", errno)
		}
	}
	return nil
}

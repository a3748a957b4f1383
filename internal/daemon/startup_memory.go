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

// releaseBinaryPages drops the pages of the running binary from the process's memory.
func releaseBinaryPages() error {
	self, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return err
	}
	smaps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		return err
	}
	for _, m := range unchangedMappings(string(smaps), self) {
		if _, _, errno := unix.Syscall(unix.SYS_MADVISE, m.from, m.to-m.from, unix.MADV_DONTNEED); errno != 0 {
			return fmt.Errorf("madvise: %w", errno)
		}
	}
	return nil
}

type mapping struct{ from, to uintptr }

// unchangedMappings returns the read-only mappings of a file that can be read from it again. Being read-only is not
// enough: the loader writes addresses into a position-independent binary, and protects those pages afterwards.
func unchangedMappings(smaps, file string) (found []mapping) {
	var m mapping
	unchanged := false
	for line := range strings.Lines(smaps) {
		var rights string
		if strings.HasSuffix(line, " "+file+"\n") {
			_, err := fmt.Sscanf(line, "%x-%x %s", &m.from, &m.to, &rights)
			unchanged = err == nil && !strings.Contains(rights, "w")
		}
		name, size, _ := strings.Cut(line, ":")
		if (name == "Anonymous" || name == "Swap") && strings.TrimSpace(size) != "0 kB" {
			unchanged = false
		}
		if name == "VmFlags" && unchanged { // the last line of a mapping
			found, unchanged = append(found, m), false
		}
	}
	return found
}

package daemon

import (
	"os"
	"runtime"
)

// oneProcessor sets GOMAXPROCS to 1, unless the environment sets it. An agent is nearly always waiting, and wakes
// dozens of times a second for a few microseconds. With more processors, each wake-up also wakes idle threads that find
// no work. On two cores that is a fifth of an idle agent's CPU time. A goroutine that blocks in a system call (on a
// hanging disk, for example) delays the others by at most 10 ms, because the runtime then hands the processor to
// another thread.
func oneProcessor() {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(1)
	}
}

package main

import (
	"os"
	"runtime"
	"runtime/debug"

	"github.com/pgregent/regent/cmd/regent-keeper/internal/guard"
	"github.com/pgregent/regent/internal/base/buildinfo"
)

// linkedVersion is set by the linker, or empty.
var linkedVersion string

func main() {
	// The kernel sends PostgreSQL its parent-death signal when the thread that forked it ends. This goroutine does the
	// forking, so it must stay on its thread (S4).
	runtime.LockOSThread()
	// The keeper is mostly idle, so low memory use matters more than speed. Two threads are enough to run a command and a
	// fence concurrently.
	debug.SetGCPercent(10)
	runtime.GOMAXPROCS(2)
	os.Exit(guard.Main(buildinfo.Version(linkedVersion), os.Args[1:], os.Stdout, os.Stderr))
}

package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"

	"github.com/pgregent/regent/internal/base/buildinfo"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// linkedVersion is set by the linker, or empty.
var linkedVersion string

var version = buildinfo.Version(linkedVersion)

// options are the keeper's flags.
type options struct {
	runDir, dataDir, logFile string
	detach                   bool
	readyFD                  int
}

func main() {
	// The kernel sends PostgreSQL its parent-death signal when the thread that forked it ends. This goroutine does the
	// forking, so it must stay on its thread (S4).
	runtime.LockOSThread()
	// The keeper is mostly idle, so low memory use matters more than speed. Two threads are enough to run a command and a
	// fence concurrently.
	debug.SetGCPercent(10)
	runtime.GOMAXPROCS(2)
	opts, code := parseFlags(os.Args[1:], os.Stderr)
	if code >= 0 {
		os.Exit(code)
	}
	if opts.detach {
		os.Exit(detach(opts, os.Stderr))
	}
	err := run(opts)
	if err != nil {
		fmt.Fprintln(os.Stderr, "regent-keeper:", err)
	}
	os.Exit(exitCode(err))
}

// parseFlags returns an exit code ≥ 0 if the process should exit now, and -1 otherwise.
func parseFlags(args []string, stderr io.Writer) (options, int) {
	var o options
	var showVersion bool
	fs := flag.NewFlagSet("regent-keeper", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.StringVar(&o.runDir, "run-dir", "", "`directory` for the socket and the lock file; must be outside the data directory")
	fs.StringVar(&o.dataDir, "data-dir", "", "PostgreSQL's data `directory`")
	fs.StringVar(&o.logFile, "log", "", "log `file` (default: standard error)")
	fs.BoolVar(&o.detach, "detach", false, "start the keeper in its own session, and exit once it is ready")
	fs.IntVar(&o.readyFD, "ready-fd", 0, "file `descriptor` on which to report that the keeper is ready (used by --detach)")
	fs.BoolVar(&showVersion, "version", false, "print the version and exit")
	if err := fs.Parse(args); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			return o, keeper.ExitServing
		}
		return o, keeper.ExitUsage
	}
	if showVersion {
		fmt.Println("regent-keeper", version)
		return o, keeper.ExitServing
	}
	if o.runDir == "" || o.dataDir == "" || fs.NArg() > 0 {
		_, _ = fmt.Fprintln(stderr, "usage: regent-keeper --run-dir DIR --data-dir DIR [--log FILE] [--detach]")
		return o, keeper.ExitUsage
	}
	if err := o.resolve(); err != nil {
		_, _ = fmt.Fprintln(stderr, "regent-keeper:", err)
		return o, keeper.ExitUsage
	}
	return o, -1
}

// resolve makes all paths absolute, because the keeper changes its working directory. It also resolves symbolic links
// in the data directory's path, so that the path matches what /proc shows.
func (o *options) resolve() error {
	var err error
	if o.dataDir, err = keeper.Resolve(o.dataDir); err != nil {
		return err
	}
	if o.runDir, err = filepath.Abs(o.runDir); err != nil {
		return fmt.Errorf("resolve run directory: %w", err)
	}
	if o.logFile != "" {
		if o.logFile, err = filepath.Abs(o.logFile); err != nil {
			return fmt.Errorf("resolve log file: %w", err)
		}
	}
	return nil
}

// exitCode tells a launcher what kind of failure it was.
func exitCode(err error) int {
	switch {
	case err == nil:
		return keeper.ExitServing
	case errors.Is(err, errOccupied):
		return keeper.ExitOccupied
	case errors.Is(err, errElsewhere):
		return keeper.ExitElsewhere
	default:
		return keeper.ExitFailed
	}
}

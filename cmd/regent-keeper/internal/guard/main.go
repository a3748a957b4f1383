// Package guard is the keeper's logic: it starts or adopts one PostgreSQL server, and fences it before its grant ends.
// The documentation of the command has a diagram of its parts.
package guard

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"

	"github.com/pgregent/regent/pgmgr/keeper"
)

// options are the keeper's flags, and its version.
type options struct {
	version                  string
	runDir, dataDir, logFile string
	detach                   bool
	readyFD                  int
}

// Main runs the keeper and returns its exit code. It must be called on a locked thread, on which it forks.
func Main(version string, args []string, stdout, stderr io.Writer) int {
	opts, code := parseFlags(version, args, stdout, stderr)
	if code >= 0 {
		return code
	}
	if opts.detach {
		return detach(opts, stderr)
	}
	err := run(opts)
	if err != nil {
		_, _ = fmt.Fprintln(stderr, "regent-keeper:", err)
	}
	return exitCode(err)
}

// parseFlags returns an exit code ≥ 0 if the process should exit now, and -1 otherwise.
func parseFlags(version string, args []string, stdout, stderr io.Writer) (options, int) {
	o := options{version: version}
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
		_, _ = fmt.Fprintln(stdout, "regent-keeper", version)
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

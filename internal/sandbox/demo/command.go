package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/term"

	"github.com/pgregent/regent/internal/sandbox"
)

// Flags holds the command-line flags of `regent demo`.
type Flags struct {
	Exit       bool   // --exit
	Keep       bool   // --keep
	Dir        string // --dir
	DCS        string // --dcs
	DCSProgram string // --dcs-program
}

// Main implements `regent demo`, and prints to out. If entering the sandbox runs the binary a second time, Main calls
// exit with that run's status.
func Main(ctx context.Context, f Flags, out *os.File, exit func(code int)) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find the running binary: %w", err)
	}
	store := sandbox.StoreKind(f.DCS)
	if !slices.Contains(sandbox.StoreKinds(), store) {
		return fmt.Errorf("--dcs %s: the demo knows %s", f.DCS, StoreNames())
	}
	var also []string
	if !sandbox.Entered() { // in the sandbox, the store's binary is already next to this one
		found, err := sandbox.FindStore(store, f.DCSProgram)
		if err != nil {
			return fmt.Errorf("%w with --dcs-program", err)
		}
		if found != "" {
			also = []string{found}
		}
	}
	base, code, err := sandbox.Enter(sandbox.BaseOptions{
		Dir: f.Dir, Programs: filepath.Dir(self), Also: also, Keep: f.Keep, In: os.Stdin, Out: out, Err: os.Stderr,
	})
	if err != nil {
		return err
	}
	if base == nil {
		exit(code) // the second run has already printed its output and errors
		return nil
	}
	o := Options{Exit: f.Exit, Keep: f.Keep, Out: out, Color: supportsColor(out), Store: store}
	if f.DCSProgram != "" {
		o.StoreProgram = filepath.Base(f.DCSProgram)
	}
	err = runUntilSignal(ctx, base, o)
	return errors.Join(err, base.Leave())
}

// StoreNames returns the valid values of --dcs, separated by commas.
func StoreNames() string {
	var names []string
	for _, k := range sandbox.StoreKinds() {
		names = append(names, string(k))
	}
	return strings.Join(names, ", ")
}

// runUntilSignal runs the demo until it ends or a signal arrives. The handlers are installed before anything is
// started, so that a signal can't kill the binary and leave processes behind.
func runUntilSignal(ctx context.Context, base *sandbox.Base, o Options) error {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	return Run(ctx, base, o)
}

// supportsColor reports whether f is a terminal and the user hasn't turned colors off.
func supportsColor(f *os.File) bool {
	return term.IsTerminal(int(f.Fd())) && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
}

// Command regent-chaos injects faults into sandbox clusters, checks the guarantees and measures the outages. It is
// never linked into the agent.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/base/buildinfo"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/procs"
)

// linkedVersion is set by the linker, or empty.
var linkedVersion string

var version = buildinfo.Version(linkedVersion)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	code := run(ctx)
	stop()
	os.Exit(code)
}

// interrupted is the exit code after a signal, as shells have it for Ctrl-C.
const interrupted = 130

// exitError carries the exit code of a run that has already printed its error.
type exitError int

func (e exitError) Error() string { return fmt.Sprintf("exit code %d", int(e)) }

func run(ctx context.Context) int {
	root := &cobra.Command{
		Use: "regent-chaos", Short: "Inject faults into throwaway clusters, check the guarantees and measure outages",
		Version: version, SilenceErrors: true, SilenceUsage: true,
	}
	root.AddCommand(benchCommand("bench", "Measure the outage and the loss of every kind of failover", sandbox.RaftStore),
		benchCommand("compare", "Compare Patroni and Regent under the same faults", sandbox.Etcd3Store),
		soakCommand(), liveCommand(), rowCommand(), stormCommand(), walkCommand(),
		figuresCommand(), disturbCommand(), &cobra.Command{
			Use: "scenarios", Short: "Print the vocabulary of scenario scripts", Args: cobra.NoArgs,
			Run: func(*cobra.Command, []string) { live.Vocabulary(os.Stdout) },
		})
	err := root.ExecuteContext(ctx)
	if code, ok := errors.AsType[exitError](err); ok {
		return int(code)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		if ctx.Err() != nil {
			return interrupted
		}
		return 1
	}
	return 0
}

// inBase runs body in a sandbox. The binary runs twice (see sandbox.Enter). The second run has the Base and calls body.
// The first run waits for it and cleans up.
func inBase(p place, outputs map[string]func([]byte) error, body func(*sandbox.Base) error) error {
	if p.programs == "" {
		self, err := os.Executable()
		if err != nil {
			return fmt.Errorf("find the running program: %w", err)
		}
		p.programs = filepath.Dir(self)
	}
	base, code, err := sandbox.Enter(sandbox.BaseOptions{
		Programs: p.programs, Also: p.also, Keep: p.keep, Outputs: outputs, Inside: p.inside, Beside: p.beside, In: os.Stdin, Out: os.Stdout,
		Err: os.Stderr,
	})
	switch {
	case err != nil:
		return err
	case base != nil:
		err := body(base)
		if errors.Is(err, chaos.ErrViolation) {
			err = errors.Join(err, base.KeepFolder())
		}
		return errors.Join(err, base.Leave())
	case code != 0:
		return exitError(code)
	default:
		return nil
	}
}

// place says which binaries the sandbox uses and how it is set up.
type place struct {
	programs string
	also     []string // further files to copy into the sandbox
	keep     bool
	inside   func() (inside bool, code int, err error) // see sandbox.BaseOptions
	beside   func(base string, user procs.Account) (stop func(), err error)
}

// timings are the cluster's.
type timings struct{ ttl, loopWait, retryTimeout time.Duration }

// flags adds the flags for binaries and timings.
func flags(cmd *cobra.Command, t *timings, p *place) {
	cmd.Flags().StringVar(&p.programs, "programs", "", "directory of regent and regent-keeper (default: that of this binary)")
	cmd.Flags().BoolVar(&p.keep, "keep", false, "keep the clusters' directories, even if nothing fails")
	cmd.Flags().DurationVar(&t.ttl, "ttl", 2*time.Second, "the leader lease")
	cmd.Flags().DurationVar(&t.loopWait, "loop-wait", time.Second, "the cluster's loop_wait")
	cmd.Flags().DurationVar(&t.retryTimeout, "retry-timeout", time.Second, "the cluster's retry_timeout")
}

// options returns the options for clusters in the sandbox's base.
func options(b *sandbox.Base, t timings, p place) live.Options {
	return live.Options{
		Dir: b.Dir, Bin: b.Bin, PGBin: b.PGBin, Keep: p.keep, TTL: t.ttl, LoopWait: t.loopWait, RetryTimeout: t.retryTimeout, Out: os.Stdout,
	}
}

// thisMachine must be called before the run, whose own load it would report otherwise.
func thisMachine(ctx context.Context, b *sandbox.Base) chaos.Machine {
	return chaos.ThisMachine(programVersion(ctx, filepath.Join(b.PGBin, "postgres")), version)
}

// programVersion returns the output of a binary's --version.
func programVersion(ctx context.Context, path string) string {
	out, err := exec.CommandContext(ctx, path, "--version").Output()
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(out))
}

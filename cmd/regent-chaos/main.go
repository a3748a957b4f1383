// Command regent-chaos injects faults into sandbox clusters, checks the guarantees and measures the outages. It is
// never linked into the agent.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/chaos/testbed"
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
	root.AddCommand(benchCommand("bench", "Measure the outage and the loss of every kind of failover", "raft"),
		benchCommand("compare", "Compare Patroni and Regent under the same faults", "etcd3"),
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

// place holds the flags that the commands share, and says how their sandbox is set up.
type place struct {
	stores           []string
	keep             bool
	profile, patroni string
	report, json     string

	// also are further files to copy into the sandbox. The others are those of sandbox.BaseOptions.
	also    []string
	outputs map[string]func([]byte) error
	inside  func() (inside bool, code int, err error)
	beside  func(base string, user procs.Account) (stop func(), err error)
}

// addFlags adds the flags of all commands but figures. The stores are the default of --store.
func (p *place) addFlags(cmd *cobra.Command, stores ...string) {
	cmd.Flags().StringSliceVar(&p.stores, "store", stores,
		"raft, etcd3, consul, kubernetes or kubernetes-endpoints; the servers are those in PATH, or what scripts/*-server.sh have built")
	cmd.Flags().StringVar(&p.profile, "profile", "", production.Usage)
	cmd.Flags().BoolVar(&p.keep, "keep", false, "keep the clusters' directories, even if nothing fails")
	cmd.Flags().StringVar(&p.report, "report", "", "write the table as Markdown to this `file`; FILE#NAME replaces only the section NAME")
}

// The names of the results in the sandbox's base.
const reportFile, jsonFile = "report.md", "results.json"

// enter runs body in a sandbox. The binary runs twice (see sandbox.Enter). The first run finds the files that the second needs,
// waits for it, brings its results out and cleans up.
func (p *place) enter(body func(live.Options) error) (err error) {
	o := live.Options{Keep: p.keep, Out: os.Stdout}
	for _, name := range p.stores {
		kind := sandbox.StoreKind(name)
		if !slices.Contains(sandbox.StoreKinds(), kind) && !kind.OnKubernetes() {
			return fmt.Errorf("--store %s: the stores are %v and %v", name, sandbox.StoreKinds(), sandbox.KubernetesKinds())
		}
		o.Stores = append(o.Stores, kind)
	}
	if o.Profile, err = production.Parse(p.profile); err != nil {
		return err
	}
	if p.patroni != "" {
		if o.Patroni, err = exec.LookPath(p.patroni); err != nil {
			return fmt.Errorf("find Patroni: %w; install it (Debian: apt-get install patroni python3-etcd python3-consul)", err)
		}
	}
	self, err := os.Executable()
	if err == nil && !sandbox.Entered() {
		err = p.prepare(o.Stores)
	}
	if err != nil {
		return err
	}
	base, code, err := sandbox.Enter(sandbox.BaseOptions{
		Programs: filepath.Dir(self), Also: p.also, Keep: p.keep, Outputs: p.outputs, Inside: p.inside, Beside: p.beside,
		In: os.Stdin, Out: os.Stdout, Err: os.Stderr,
	})
	if base == nil || err != nil {
		if err == nil && code != 0 {
			return exitError(code)
		}
		return err
	}
	o.Dir, o.Bin, o.PGBin = base.Dir, base.Bin, base.PGBin
	if err = body(o); errors.Is(err, live.ErrViolation) {
		err = errors.Join(err, base.KeepFolder())
	}
	return errors.Join(err, base.Leave())
}

// prepare finds the stores' servers, and checks now that the report can be written, so that this does not fail after an hour.
func (p *place) prepare(stores []sandbox.StoreKind) (err error) {
	for _, kind := range stores {
		server, err := sandbox.FindStore(kind, "")
		if err != nil {
			return err
		}
		if server != "" {
			p.also = append(p.also, server)
		}
	}
	if p.outputs == nil {
		p.outputs = map[string]func([]byte) error{}
	}
	if p.json != "" {
		p.outputs[jsonFile] = func(text []byte) error { return os.WriteFile(p.json, text, 0o644) }
	}
	if p.report != "" {
		page := newPage(p.report)
		p.outputs[reportFile] = page.write
		_, err = page.with(nil)
	}
	return err
}

// copyOf returns the path at which this run can read a file of the caller, and has the first run copy that file into the sandbox.
func (p *place) copyOf(file string) string {
	if self, err := os.Executable(); err == nil && sandbox.Entered() {
		return filepath.Join(filepath.Dir(self), filepath.Base(file))
	}
	p.also = append(p.also, file)
	return file
}

func readJSON(file string, into any) error {
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		return fmt.Errorf("read the results: %w", err)
	}
	return nil
}

func writeJSON(file string, results any) error {
	text, err := json.MarshalIndent(results, "", " ")
	if err != nil {
		return fmt.Errorf("encode the results: %w", err)
	}
	return os.WriteFile(file, append(text, '\n'), 0o644)
}

// thisMachine must be called before the run, whose own load it would report otherwise.
func thisMachine(ctx context.Context, o live.Options) testbed.Machine {
	return testbed.ThisMachine(programVersion(ctx, filepath.Join(o.PGBin, "postgres")), version)
}

// patroniRelease returns Patroni's name with its version, or "" if it takes no part.
func patroniRelease(ctx context.Context, o live.Options) string {
	if o.Patroni == "" {
		return ""
	}
	_, release, _ := strings.Cut(programVersion(ctx, o.Patroni), " ") // it begins with the name of the script
	return "Patroni " + release
}

// programVersion returns the output of a binary's --version.
func programVersion(ctx context.Context, path string) string {
	out, err := exec.CommandContext(ctx, path, "--version").Output()
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(out))
}

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/hosts"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/sandbox"
)

type liveFlags struct {
	place
	stores, servers []string
	row, fencing    string
	ci, slow, modes bool
	sites           bool
	patroni         string
	rotation        int
	budget          time.Duration
	report, json    string
	again           string
	profile         profileFlag
	script          *live.Script // nil: those of the suite
}

// liveJSON is the name of the figures in the sandbox's base.
const liveJSON = "failure-table.json"

func liveCommand() *cobra.Command {
	var f liveFlags
	cmd := &cobra.Command{
		Use: "live", Short: "Replay the failure table on all stores", Args: cobra.NoArgs,
		Long: "Run every row of the failure table on real clusters, on every store, and print the results. Each row is a script\n" +
			"(docs/dev/scenarios.md). A row that could not be run counts as failed.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			whole := f.report != "" && newReport(f.report, "").section == "" // a section may hold a subset of the rows
			if whole && (f.ci || len(f.stores) > 0 || f.row != "") {
				if !sandbox.Entered() {
					_, _ = fmt.Fprintln(os.Stderr, "The report is about all rows on all stores: it isn't written.")
				}
				f.report = ""
			}
			if whole && f.profile.sizes != nil {
				if !sandbox.Entered() {
					_, _ = fmt.Fprintln(os.Stderr, "The report is about an empty database: it isn't written. --json has all figures.")
				}
				f.report = ""
			}
			if f.patroni != "" {
				if _, err := exec.LookPath(f.patroni); err != nil {
					return fmt.Errorf("find Patroni: %w", err)
				}
				f.stores = []string{string(sandbox.Etcd3Store)}
			}
			return f.enter(cmd.Context())
		},
	}
	liveFlagsOf(cmd, &f)
	cmd.Flags().StringSliceVar(&f.stores, "store", nil,
		"only on these: raft, etcd3, consul, kubernetes, kubernetes-endpoints (default: the first three)")
	cmd.Flags().BoolVar(&f.ci, "ci", false, "run every sixth row, each on one store; successive rotations cover all rows and stores")
	cmd.Flags().StringVar(&f.row, "row", "", "only these rows, by number or script name, with commas between them")
	cmd.Flags().BoolVar(&f.slow, "slow", false, "with ttl 30, loop_wait 10 and retry_timeout 10 on every store")
	cmd.Flags().BoolVar(&f.modes, "modes", false, "instead run each fault in each replication mode, with a ttl of at least 10 s")
	cmd.Flags().BoolVar(&f.sites, "sites", false, "instead run the rows of clusters that span sites, over links with delay and loss")
	cmd.Flags().StringVar(&f.again, "again", "",
		"rerun only the rows that failed in the run whose --json wrote this `file`; reuse the other results")
	cmd.Flags().StringVar(&f.patroni, "beside", "",
		"run the rows on etcd with both Regent and this Patroni `executable`, with Patroni's shortest timings")
	cmd.Flags().IntVar(&f.rotation, "rotation", int(time.Now().Unix()/86400),
		"which sixth --ci replays, and on which stores; the default is the day's number")
	cmd.Flags().DurationVar(&f.budget, "budget", 0, "time limit; rows that have not begun by then fail")
	cmd.Flags().StringVar(&f.report, "report", "", reportUsage+". A whole file is written only for all rows, on an empty database")
	for _, other := range []string{"ci", "modes", "beside"} {
		cmd.MarkFlagsMutuallyExclusive("sites", other)
	}
	return cmd
}

func rowCommand() *cobra.Command {
	var f liveFlags
	var store string
	cmd := &cobra.Command{
		Use: "row ROW|FILE.txt", Short: "Replay one row of the failure table, or a script of your own", Args: cobra.ExactArgs(1),
		Long: "Run one row of the failure table on one store. Name it by number (8) or by script (08-fencing-off). Or run your own\n" +
			"script (docs/dev/scenarios.md) from a file whose name ends in .txt. The cluster's directory is kept if the row fails.",
		RunE: func(cmd *cobra.Command, args []string) error {
			f.row = args[0]
			if filepath.Ext(f.row) == ".txt" {
				if err := f.readScript(f.row); err != nil {
					return err
				}
				if !cmd.Flags().Changed("store") && !slices.Contains(f.script.Stores, sandbox.StoreKind(store)) {
					store = string(f.script.Stores[0])
				}
			}
			f.stores = []string{store}
			return f.enter(cmd.Context())
		},
	}
	liveFlagsOf(cmd, &f)
	cmd.Flags().StringVar(&store, "store", string(sandbox.RaftStore), "raft, etcd3, consul, kubernetes or kubernetes-endpoints")
	cmd.Flags().StringVar(&f.fencing, "fencing", "", "only the scripts with this fencing: keeper or off")
	return cmd
}

// readScript reads a script from a file. The sandbox's second run cannot reach that file, so it reads a copy next to
// its binary.
func (f *liveFlags) readScript(path string) (err error) {
	if sandbox.Entered() {
		self, err := os.Executable()
		if err != nil {
			return fmt.Errorf("find the running program: %w", err)
		}
		path = filepath.Join(filepath.Dir(self), filepath.Base(path))
	}
	f.row, f.also = "", []string{path}
	f.script, err = live.ReadScript(path)
	return err
}

func liveFlagsOf(cmd *cobra.Command, f *liveFlags) {
	f.profile.add(cmd)
	cmd.Flags().StringVar(&f.programs, "programs", "", "directory of regent and regent-keeper (default: that of this binary)")
	cmd.Flags().BoolVar(&f.keep, "keep", false, "keep the clusters' directories, even if nothing fails")
	cmd.Flags().StringVar(&f.json, "json", "", "write all figures as JSON to this file")
	cmd.Flags().StringArrayVar(&f.servers, "server", nil,
		"a store's server, as `KIND=PROGRAM` (default: etcd or consul in PATH, or what scripts/KIND-server.sh has built)")
}

// enter replays the failure table.
func (f *liveFlags) enter(ctx context.Context) error { return f.enterWith(ctx, f.live) }

// enterWith prepares the sandbox in the first run, and calls body in the second.
func (f *liveFlags) enterWith(ctx context.Context,
	body func(context.Context, *sandbox.Base, []sandbox.StoreKind, map[string]string) error,
) error {
	kinds, err := f.kinds()
	if err != nil {
		return err
	}
	if f.beside == nil { // simulated hosts would not see what is mounted beside them
		f.inside = onHosts
	}
	named := map[string]string{}
	for _, s := range f.servers {
		kind, program, _ := strings.Cut(s, "=")
		named[kind] = program
	}
	if sandbox.Entered() {
		return inBase(f.place, nil, func(b *sandbox.Base) error { return body(ctx, b, kinds, named) })
	}
	for _, k := range kinds {
		server, err := sandbox.FindStore(k, named[string(k)])
		if err != nil {
			return fmt.Errorf("%w with --server %s=…", err, k)
		}
		if server != "" {
			f.also = append(f.also, server)
		}
	}
	if f.again != "" {
		f.also = append(f.also, f.again)
	}
	outputs, err := newReport(f.report, "The failure table").outputs()
	if err != nil {
		return err
	}
	if f.json != "" {
		outputs[liveJSON] = func(text []byte) error { return os.WriteFile(f.json, text, 0o644) }
	}
	return inBase(f.place, outputs, nil)
}

// onHosts continues inside namespaces if possible. Otherwise it continues without them, and the rows that need them say
// so.
func onHosts() (inside bool, code int, err error) {
	inside, code, err = hosts.Enter()
	if errors.Is(err, hosts.ErrUnavailable) {
		_, _ = fmt.Fprintf(os.Stderr, "Members have no cables of their own: %v\n", err)
		return true, 0, nil
	}
	return inside, code, err
}

func (f *liveFlags) kinds() ([]sandbox.StoreKind, error) {
	if len(f.stores) == 0 {
		return sandbox.StoreKinds(), nil
	}
	var out []sandbox.StoreKind
	for _, name := range f.stores {
		k, err := storeChoice{store: name, kubernetes: true}.kind()
		if err != nil {
			return nil, err
		}
		out = append(out, k)
	}
	return out, nil
}

func (f *liveFlags) pace() live.Pace {
	switch {
	case f.patroni != "":
		return live.Beside
	case f.modes:
		return live.Modes
	case f.slow:
		return live.Slow
	default:
		return live.Fast
	}
}

// options converts the flags to live.Options.
func (f *liveFlags) options(b *sandbox.Base, kinds []sandbox.StoreKind, named map[string]string) live.Options {
	o := live.Options{
		Dir: b.Dir, Bin: b.Bin, PGBin: b.PGBin, Programs: map[sandbox.StoreKind]string{}, Row: f.row, Fencing: f.fencing, Script: f.script,
		Stores: kinds, Rotate: f.ci, Rotation: f.rotation, Budget: f.budget, Pace: f.pace(), Patroni: f.patroni, Keep: f.keep, Out: os.Stdout,
		Profile: f.profile.sizes, Sites: f.sites,
	}
	for _, k := range kinds {
		program := k.Program()
		if named[string(k)] != "" {
			program = filepath.Base(named[string(k)])
		}
		o.Programs[k] = filepath.Join(b.Bin, program)
	}
	return o
}

func (f *liveFlags) live(ctx context.Context, b *sandbox.Base, kinds []sandbox.StoreKind, named map[string]string) error {
	o := f.options(b, kinds, named)
	if f.ci {
		_, _ = fmt.Printf("Every sixth row, on one store each: rotation %d\n", f.rotation)
	}
	var err error
	if o.Earlier, err = f.earlier(b); err != nil {
		return err
	}
	machine := thisMachine(ctx, b)
	report, err := live.Run(ctx, o)
	report.Machine = machine
	if o.Earlier != nil && report.Again == 0 {
		report.Machine = o.Earlier.Machine // nothing was measured now
	}
	report.Text(os.Stdout)
	return verdict(ctx, report, errors.Join(err, f.write(ctx, b, report)))
}

// earlier reads the sandbox's copy of an earlier run's figures. It returns nil if none are named.
func (f *liveFlags) earlier(b *sandbox.Base) (*live.Report, error) {
	if f.again == "" {
		return nil, nil
	}
	var report live.Report
	text, err := os.ReadFile(filepath.Join(b.Bin, filepath.Base(f.again)))
	if err == nil {
		err = json.Unmarshal(text, &report)
	}
	if err != nil {
		return nil, fmt.Errorf("read the earlier run: %w", err)
	}
	return &report, nil
}

// verdict returns the run's error, or else an error if Regent failed a row.
func verdict(ctx context.Context, report live.Report, err error) error {
	failed := slices.DeleteFunc(report.Failed(), func(x live.Result) bool { return x.Program == sandbox.Patroni }) // not Regent's failure
	if len(failed) > 0 && err == nil {
		if ctx.Err() != nil {
			return fmt.Errorf("interrupted: %w", context.Cause(ctx))
		}
		err = fmt.Errorf("%w: %d of %d rows failed", chaos.ErrViolation, len(failed), len(report.Results))
	}
	return err
}

func (f *liveFlags) write(ctx context.Context, b *sandbox.Base, report live.Report) error {
	markdown := report.Markdown
	if f.patroni != "" {
		markdown = func(w io.Writer) error { return report.Beside(w, programVersion(ctx, f.patroni)) }
	}
	return writeReport(b, report, markdown)
}

// writeReport leaves the table and the figures in the base.
func writeReport(b *sandbox.Base, report live.Report, markdown func(io.Writer) error) error {
	var table, figures bytes.Buffer
	if err := errors.Join(markdown(&table), report.JSON(&figures)); err != nil {
		return err
	}
	return errors.Join(os.WriteFile(filepath.Join(b.Dir, reportFile), table.Bytes(), 0o644),
		os.WriteFile(filepath.Join(b.Dir, liveJSON), figures.Bytes(), 0o644))
}

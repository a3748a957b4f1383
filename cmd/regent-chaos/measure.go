package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/bench"
	"github.com/pgregent/regent/chaos/hosts"
	"github.com/pgregent/regent/internal/sandbox"
)

// resultsFile has the published figures, from the root of a checkout.
const resultsFile = "docs/reference/performance.json"

// unfinished is the value of --again for all cells that failed or are missing.
const unfinished = "failed"

type figuresFlags struct {
	place
	storeChoice
	short, long         int
	hurry               time.Duration
	patroni, only, root string
	again               string
	render              bool
}

func figuresCommand() *cobra.Command {
	f := figuresFlags{store: string(sandbox.Etcd3Store)}
	cmd := &cobra.Command{
		Use: "figures", Short: "Measure the manual's table: Regent, Patroni and bare PostgreSQL in one run", Args: cobra.NoArgs,
		Long: "Measure how long each event stops writes, and what the agents cost as a database grows. Print the tables, and Regent's goals.\n" +
			"The application's clients follow docs/connect.md, in the checkout of --write or in the working directory.\n" +
			"Without that page, only the figures at the server are measured.\n" +
			"--again needs the binaries of the run that it completes. `--again " + unfinished + "` chooses all failed and missing cells.\n" +
			"The exit code is 1 if a trial failed. The table is written all the same. A missed goal does not change the exit code.",
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd.Context()) },
	}
	cmd.Flags().StringVar(&f.programs, "programs", "", "directory of regent and regent-keeper (default: that of this binary)")
	cmd.Flags().StringVar(&f.server, "server", "", "path of etcd's `binary` (default: etcd in PATH)")
	cmd.Flags().StringVar(&f.patroni, "patroni", "patroni", "Patroni's `executable`")
	cmd.Flags().IntVar(&f.short, "runs", 5, "number of trials for each short event")
	cmd.Flags().IntVar(&f.long, "long-runs", 3, "number of trials for each event that waits for a timeout")
	cmd.Flags().DurationVar(&f.hurry, "hurry-after", 24*time.Minute, "after this time, each remaining cell gets only one trial")
	cmd.Flags().StringVar(&f.only, "only", "", "only the cells whose name, such as Regent/busy/stop, contains this; writes no file")
	cmd.Flags().StringVar(&f.root, "write", "", "write "+resultsFile+" and the manual's tables in the checkout in this `directory`")
	cmd.Flags().BoolVar(&f.render, "render", false, "measure nothing, and write the tables from the results that the checkout has")
	cmd.Flags().StringVar(&f.again, "again", "", "like --only, but replace these cells in the results of --write; both take a list: a,b")
	cmd.Flags().BoolVar(&f.keep, "keep", false, "keep the clusters' directories")
	cmd.MarkFlagsMutuallyExclusive("only", "again")
	return cmd
}

func (f *figuresFlags) run(ctx context.Context) (err error) {
	f.inside = hosts.Enter
	switch {
	case f.short < 1 || f.long < 1:
		return errors.New("--runs and --long-runs must be above 0")
	case sandbox.Entered():
		return inBase(f.place, nil, func(b *sandbox.Base) error { return f.measure(ctx, b) })
	case f.render:
		r, err := f.kept()
		if err != nil {
			return err
		}
		return f.renderPages(r)
	}
	if f.also, err = f.find(); err != nil {
		return err
	}
	if manual := bench.FiguresFiles(f.root); exists(manual[0]) {
		f.also = append(f.also, manual...)
	}
	if f.again != "" && f.root != "" {
		f.also = append(f.also, filepath.Join(f.root, resultsFile))
	}
	outputs := map[string]func([]byte) error{}
	if f.root != "" && f.only == "" {
		for _, s := range new(bench.Results).Sections() { // fail now, and not after the run
			_, missing := os.Stat(f.section(s.Page, s.Name).file)
			_, unmarked := f.section(s.Page, s.Name).with(nil)
			err = errors.Join(err, missing, unmarked)
		}
		outputs[filepath.Base(resultsFile)] = f.publish
	}
	if err != nil {
		return fmt.Errorf("--write %s: %w", f.root, err)
	}
	return inBase(f.place, outputs, nil)
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func (f *figuresFlags) section(page, name string) report {
	return report{file: filepath.Join(f.root, page), section: name}
}

// kept returns the checkout's results.
func (f *figuresFlags) kept() (bench.Results, error) {
	return readFigures(filepath.Join(f.root, resultsFile))
}

func readFigures(file string) (r bench.Results, err error) {
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil {
		return r, fmt.Errorf("read the results: %w", err)
	}
	return r, nil
}

func saveFigures(r bench.Results, file string) error {
	text, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return fmt.Errorf("encode the results: %w", err)
	}
	return os.WriteFile(file, append(text, '\n'), 0o644)
}

// publish writes a run's results and their tables into the checkout.
func (f *figuresFlags) publish(text []byte) error {
	var r bench.Results
	err := json.Unmarshal(text, &r)
	later := r
	if err == nil && f.again != "" {
		r, err = f.kept()
		r.Replace(later)
	}
	if err = errors.Join(err, r.OneBuild()); err != nil {
		return err
	}
	return errors.Join(saveFigures(r, filepath.Join(f.root, resultsFile)), f.renderPages(r))
}

// renderPages writes the tables, and prints the goals.
func (f *figuresFlags) renderPages(r bench.Results) (err error) {
	if err := r.OneBuild(); err != nil {
		return err
	}
	for _, s := range r.Sections() {
		err = errors.Join(err, f.section(s.Page, s.Name).write(s.Text))
	}
	chaos.Printf(os.Stdout, "\n%s", r.Goals())
	if left := r.Unfinished(); len(left) > 0 {
		chaos.Printf(os.Stdout, "\n`--again %s` measures what failed or is missing: %s\n", unfinished, strings.Join(left, ", "))
	}
	return err
}

// digest identifies the build of the agent and the keeper.
func digest(bin string) (string, error) {
	agent, err := os.ReadFile(filepath.Join(bin, "regent"))
	keeper, unread := os.ReadFile(filepath.Join(bin, "regent-keeper"))
	return fmt.Sprintf("%.8x", sha256.Sum256(append(agent, keeper...))), errors.Join(err, unread)
}

// chosen returns the cells to measure. It refuses to complete the results of another build, whose copy is in bin.
func (f *figuresFlags) chosen(now bench.Results, bin string) (string, error) {
	if f.again == "" || f.root == "" {
		return cmp.Or(f.only, f.again), nil
	}
	kept, err := readFigures(filepath.Join(bin, filepath.Base(resultsFile)))
	if err = cmp.Or(err, kept.SameBuild(now)); err != nil || f.again != unfinished {
		return f.again, err
	}
	if left := kept.Unfinished(); len(left) > 0 {
		return strings.Join(left, ","), nil
	}
	return "", errors.New("no cell has failed or is missing")
}

func (f *figuresFlags) measure(ctx context.Context, b *sandbox.Base) error {
	patroni, err := exec.LookPath(f.patroni)
	if err != nil {
		return fmt.Errorf("find Patroni: %w; install it (Debian: apt-get install patroni python3-etcd)", err)
	}
	began := time.Now()
	_, release, _ := strings.Cut(programVersion(ctx, patroni), " ") // it begins with the name of the script
	r := bench.Results{Machine: thisMachine(ctx, b), Patroni: "Patroni " + release}
	if r.Build, err = digest(b.Bin); err != nil {
		return err
	}
	only, err := f.chosen(r, b.Bin)
	if err != nil {
		return err
	}
	o := bench.Options{
		Options: options(b, timings{}, f.place), Short: f.short, Long: f.long, Only: only, Hurry: began.Add(f.hurry),
		Manual: exists(filepath.Join(b.Bin, filepath.Base(bench.FiguresFiles("")[0]))),
		Save:   func() error { return saveFigures(r, filepath.Join(b.Dir, filepath.Base(resultsFile))) },
	}
	o.Patroni, o.Programs = patroni, f.binaries(b)
	err = r.Measure(ctx, o)
	if len(r.Cells) == 0 {
		return errors.Join(err, errors.New("no cell was measured"))
	}
	for _, s := range r.Sections() {
		if s.Page != "README.md" { // its table has nothing new
			chaos.Printf(os.Stdout, "\n%s", s.Text)
		}
	}
	if f.root == "" || f.only != "" { // otherwise they come with the pages
		chaos.Printf(os.Stdout, "\n%s", r.Goals())
	}
	chaos.Printf(os.Stdout, "\nThe run took %s.\n", time.Since(began).Round(time.Second))
	if failed := r.Failed(); len(failed) > 0 {
		err = errors.Join(err, fmt.Errorf("these cells failed:\n%s", strings.Join(failed, "\n")))
	}
	return err
}

package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos/bench"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// resultsFile has the published figures, from the root of a checkout.
const resultsFile = "docs/reference/performance.json"

// unfinished is the value of --again for all cells that failed or are missing.
const unfinished = "failed"

type figuresFlags struct {
	place

	short, long int
	hurry       time.Duration
	only, root  string
	again       string
	render      bool
	// kept are the checkout's results, for --again and --render.
	kept bench.Results
}

func figuresCommand() *cobra.Command {
	f := figuresFlags{stores: []string{"etcd3"}, inside: testbed.Enter}
	cmd := &cobra.Command{
		Use: "figures", Short: "Measure the manual's table: Regent, Patroni and bare PostgreSQL in one run", Args: cobra.NoArgs,
		Long: "Measure how long each event stops writes, and what the agents cost as a database grows. Print the tables.\n" +
			"The application's clients follow docs/connect.md, in the checkout of --write or in the working directory.\n" +
			"Without that page, only the figures at the server are measured.\n" +
			"--again needs the binaries of the run that it completes. `--again " + unfinished + "` chooses all failed and missing cells.\n" +
			"The exit code is 1 if a trial failed. The table is written all the same. ",
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd.Context()) },
	}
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
	if f.short < 1 || f.long < 1 {
		return errors.New("--runs and --long-runs must be above 0")
	}
	if f.render || f.again != "" && f.root != "" {
		if err := readJSON(f.copyOf(filepath.Join(f.root, resultsFile)), &f.kept); err != nil {
			return err
		}
	}
	if f.render {
		return f.renderPages(f.kept)
	}
	if manual := bench.FiguresFiles(f.root); exists(manual[0]) {
		f.also = append(f.also, manual...)
	}
	if f.root != "" && f.only == "" && !sandbox.Entered() {
		for _, s := range f.kept.Sections() { // fail now, and not after the run
			_, missing := os.Stat(f.pageOf(s).file)
			if _, unmarked := f.pageOf(s).with(nil); missing != nil || unmarked != nil {
				return fmt.Errorf("--write %s: %w", f.root, cmp.Or(missing, unmarked))
			}
		}
		f.outputs = map[string]func([]byte) error{jsonFile: f.publish}
	}
	return f.enter(func(o live.Options) error { return f.measure(ctx, o) })
}

func (f *figuresFlags) pageOf(s bench.Section) page {
	return page{filepath.Join(f.root, s.Page), s.Name}
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

// publish writes a run's results and their tables into the checkout.
func (f *figuresFlags) publish(text []byte) error {
	var r bench.Results
	if err := json.Unmarshal(text, &r); err != nil {
		return err
	}
	if f.again != "" {
		if err := f.kept.Replace(r); err != nil {
			return err
		}
		r = f.kept
	}
	return errors.Join(writeJSON(filepath.Join(f.root, resultsFile), r), f.renderPages(r))
}

// renderPages writes the tables, and says which cells are unfinished.
func (f *figuresFlags) renderPages(r bench.Results) (err error) {

	for _, s := range r.Sections() {
		err = errors.Join(err, f.pageOf(s).write(s.Text))
	}
	if left := r.Unfinished(); len(left) > 0 {
		live.Printf(os.Stdout, "\n`--again %s` measures what failed or is missing: %s\n", unfinished, strings.Join(left, ", "))
	}
	return err
}

// digest identifies the build of the agent and the keeper.
func digest(bin string) (string, error) {
	agent, err := os.ReadFile(filepath.Join(bin, "regent"))
	keeper, unread := os.ReadFile(filepath.Join(bin, "regent-keeper"))
	return fmt.Sprintf("%.8x", sha256.Sum256(append(agent, keeper...))), errors.Join(err, unread)
}

// chosen returns the cells to measure. It refuses to complete the results of another build.
func (f *figuresFlags) chosen(now bench.Results) (string, error) {
	if f.again == "" || f.root == "" {
		return cmp.Or(f.only, f.again), nil
	}
	if err := f.kept.SameBuild(now); err != nil || f.again != unfinished {
		return f.again, err
	}
	if left := f.kept.Unfinished(); len(left) > 0 {
		return strings.Join(left, ","), nil
	}
	return "", errors.New("no cell has failed or is missing")
}

func (f *figuresFlags) measure(ctx context.Context, o live.Options) (err error) {
	began := time.Now()
	r := bench.Results{Machine: thisMachine(ctx, o), Patroni: patroniRelease(ctx, o)}
	if r.Build, err = digest(o.Bin); err != nil {
		return err
	}
	only, err := f.chosen(r)
	if err != nil {
		return err
	}
	err = r.Measure(ctx, bench.Options{
		Options: o, Short: f.short, Long: f.long, Only: only, Hurry: began.Add(f.hurry),
		Manual: exists(filepath.Join(o.Bin, filepath.Base(bench.FiguresFiles("")[0]))),
		Save:   func() error { return writeJSON(filepath.Join(o.Dir, jsonFile), r) },
	})
	if len(r.Cells) == 0 {
		return errors.Join(err, errors.New("no cell was measured"))
	}
	for _, s := range r.Sections() {
		if s.Page != "README.md" { // its table has nothing new
			live.Printf(os.Stdout, "\n%s", s.Text)
		}
	}
	live.Printf(os.Stdout, "\nThe run took %s.\n", time.Since(began).Round(time.Second))
	if failed := r.Failed(); len(failed) > 0 {
		err = errors.Join(err, fmt.Errorf("these cells failed:\n%s", strings.Join(failed, "\n")))
	}
	return err
}

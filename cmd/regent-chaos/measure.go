package main

import (
	"context"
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
	"github.com/pgregent/regent/chaos/hosts"
	"github.com/pgregent/regent/cmd/regent-chaos/internal/figures"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

// The files of the published figures, from the root of a checkout.
const (
	resultsFile = "docs/reference/performance.json"
	tablePage   = "docs/reference/performance.md"
	shortPage   = "README.md"
)

type figuresFlags struct {
	place
	storeChoice
	short, long         int
	hurry               time.Duration
	patroni, only, root string
	render              bool
}

func figuresCommand() *cobra.Command {
	f := figuresFlags{storeChoice: storeChoice{store: string(sandbox.Etcd3Store)}}
	cmd := &cobra.Command{
		Use: "figures", Short: "Measure the manual's table: Regent, Patroni and bare PostgreSQL in one run", Args: cobra.NoArgs,
		Long: "Measure how long each event stops writes, on an empty and on a busy database. Print the table, and Regent's goals.\n" +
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
		return f.renderPages()
	}
	if f.also, err = f.find(); err != nil {
		return err
	}
	outputs := map[string]func([]byte) error{}
	if f.root != "" && f.only == "" {
		for _, page := range []string{tablePage, shortPage} { // fail now, and not after the run
			_, missing := os.Stat(f.section(page).file)
			_, unmarked := f.section(page).with(nil)
			err = errors.Join(err, missing, unmarked)
		}
		outputs[filepath.Base(resultsFile)] = func(text []byte) error {
			return errors.Join(os.WriteFile(filepath.Join(f.root, resultsFile), text, 0o644), f.renderPages())
		}
	}
	if err != nil {
		return fmt.Errorf("--write %s: %w", f.root, err)
	}
	return inBase(f.place, outputs, nil)
}

func (f *figuresFlags) section(page string) report {
	return report{file: filepath.Join(f.root, page), section: "outages"}
}

// tables returns the table of each page, from the checkout's results.
func (f *figuresFlags) tables() (map[string][]byte, error) {
	var r figures.Results
	text, err := os.ReadFile(filepath.Join(f.root, resultsFile))
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil {
		return nil, fmt.Errorf("read the results: %w", err)
	}
	return map[string][]byte{tablePage: r.Table(), shortPage: r.Short()}, nil
}

func (f *figuresFlags) renderPages() error {
	tables, err := f.tables()
	for page, table := range tables {
		err = errors.Join(err, f.section(page).write(table))
	}
	return err
}

func (f *figuresFlags) measure(ctx context.Context, b *sandbox.Base) error {
	patroni, err := exec.LookPath(f.patroni)
	if err != nil {
		return fmt.Errorf("find Patroni: %w; install it (Debian: apt-get install patroni python3-etcd)", err)
	}
	began := time.Now()
	o := figures.Options{Options: options(b, timings{}, f.place), Short: f.short, Long: f.long, Only: f.only, Hurry: began.Add(f.hurry)}
	o.Patroni, o.Programs = patroni, f.binaries(b)
	r := figures.Results{Machine: thisMachine(ctx, b), Patroni: strings.Replace(programVersion(ctx, patroni), "patroni", "Patroni", 1)}
	if r.Cells, err = figures.Measure(ctx, o); len(r.Cells) == 0 {
		return errors.Join(err, errors.New("no cell was measured"))
	}
	chaos.Printf(os.Stdout, "\n%s\n", r.Table())
	r.Goals(os.Stdout)
	chaos.Printf(os.Stdout, "\nThe run took %s.\n", time.Since(began).Round(time.Second))
	text, encoded := json.MarshalIndent(r, "", " ")
	err = errors.Join(err, encoded, os.WriteFile(filepath.Join(b.Dir, filepath.Base(resultsFile)), append(text, '\n'), 0o644))
	if failed := r.Failed(); len(failed) > 0 {
		err = errors.Join(err, fmt.Errorf("these cells failed:\n%s", strings.Join(failed, "\n")))
	}
	return err
}

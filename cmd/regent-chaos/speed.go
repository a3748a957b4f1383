package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/bench"
	"github.com/pgregent/regent/chaos/hosts"
	"github.com/pgregent/regent/chaos/volume"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

// speedFlags are what bench and compare share on the production profile.
type speedFlags struct {
	profile profileFlag
	minutes float64
	rows    []string
}

// The timings on the production profile are the shortest that Patroni accepts.
const speedTTL, speedLoopWait, speedRetryTimeout = 20 * time.Second, time.Second, 3 * time.Second

func (f *speedFlags) add(cmd *cobra.Command) {
	f.profile.add(cmd)
	cmd.Flags().Float64Var(&f.minutes, "busy-minutes", 30, "how long the rows busy and sites last, with --profile")
	cmd.Long += "\n\nWith --profile the speed goals of the production profile are measured instead. --only then takes a list of rows:\n" +
		strings.Join(bench.SpeedRows(), ",") + "\nThe rows busy and sites run only if they are named; hung-volume needs root."
}

// prepare reads --only, and has the supervisor serve volumes if a row needs them.
func (f *speedFlags) prepare(only string, runs int, p *place) error {
	if f.profile.sizes == nil {
		return nil
	}
	if runs < 1 || f.minutes <= 0 {
		return errors.New("--runs and --busy-minutes must be above 0")
	}
	if only != "" {
		f.rows = strings.Split(only, ",")
	}
	for _, row := range f.rows {
		if !slices.Contains(bench.SpeedRows(), row) {
			return fmt.Errorf("--only %s: the rows are %s", row, strings.Join(bench.SpeedRows(), ", "))
		}
	}
	if slices.Contains(f.rows, bench.SitesRow) {
		if len(f.rows) > 1 {
			return errors.New("--only: the row sites runs alone, because it puts the members on simulated hosts")
		}
		p.inside = hosts.Enter
	}
	if os.Geteuid() == 0 && (f.rows == nil || slices.Contains(f.rows, bench.HungVolumeRow)) {
		p.beside = volume.Serve
	}
	return nil
}

// measure prints the table, or with asJSON the results, and leaves the table in the base.
func (f *speedFlags) measure(ctx context.Context, b *sandbox.Base, o bench.SpeedOptions, asJSON bool) error {
	o.Profile, o.Only, o.Busy = f.profile.sizes, f.rows, time.Duration(f.minutes*float64(time.Minute))
	machine := thisMachine(ctx, b)
	results, err := bench.Speed(ctx, o)
	var table bytes.Buffer
	chaos.Printf(&table, "%s The profile is `%s`, the store %s, and the `ttl` %.0f s. Trials for each row: %d.\n\n",
		machine, f.profile.text, o.Store, o.TTL.Seconds(), o.Runs)
	bench.SpeedTable(&table, results)
	if asJSON {
		err = errors.Join(err, json.NewEncoder(os.Stdout).Encode(results))
	} else {
		_, _ = fmt.Printf("\n%s", table.String())
	}
	if err := errors.Join(err, os.WriteFile(filepath.Join(b.Dir, reportFile), table.Bytes(), 0o644)); err != nil {
		return err
	}
	if i := slices.IndexFunc(results, func(r bench.SpeedResult) bool { return r.Program == sandbox.Regent && len(r.Violations) > 0 }); i >= 0 {
		return fmt.Errorf("%w: in the row %s", chaos.ErrViolation, results[i].Row)
	}
	return nil
}

// report keeps the figures of the production profile from replacing those of an empty database. The file x.md becomes
// x-production.md, and the section x becomes x-production.
func (f *speedFlags) report(flag, title string) report {
	r := newReport(flag, title)
	ending := filepath.Ext(r.file)
	switch {
	case f.profile.sizes == nil || r.file == "":
	case r.section != "":
		r.section += "-production"
	default:
		r.file, r.title = strings.TrimSuffix(r.file, ending)+"-production"+ending, "Speed on the production profile"
	}
	return r
}

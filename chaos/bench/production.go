package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/internal/trials"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

// SpeedOptions say what to measure on the production profile.
type SpeedOptions struct {
	// Options have the profile and the timings. If they name Patroni, it does the rows that apply to it too.
	live.Options
	Store sandbox.StoreKind
	// Only names the rows (see SpeedRows); none: all but "busy" and "sites". Runs is how many trials each gets.
	Only []string
	Runs int
	// Busy is how long each of the rows "busy" and "sites" lasts.
	Busy time.Duration
}

// SpeedResult is the result of one row for Regent or for Patroni.
type SpeedResult struct {
	Row     string          `json:"row"`
	Program sandbox.Program `json:"program"`
	// Stopped is for how long writes stopped in each trial.
	Stopped []time.Duration `json:"writes_stopped_ns"`
	// Recovery is what PostgreSQL alone needed for crash recovery in each trial, where the goal depends on that.
	Recovery []time.Duration `json:"crash_recovery_ns,omitempty"`
	// Failovers counts new timelines in the rows "busy" and "sites".
	Failovers int `json:"failovers"`
	// Violations lists those of the judge and of the profile, and the reasons why trials could not run.
	Violations []string `json:"violations,omitempty"`
	// Steps says where the time of a planned change went.
	Steps string `json:"steps,omitempty"`
	// Load is the highest load average at the end of a trial.
	Load float64 `json:"load_average"`
}

// Speed measures each row on a cluster of its own. What goes wrong in a row is in its result, and the other rows go on.
func Speed(ctx context.Context, o SpeedOptions) ([]SpeedResult, error) {
	var cases []trials.Case
	var results []SpeedResult
	for _, row := range speedRows(o.Busy) {
		if !slices.Contains(o.Only, row.name) && (len(o.Only) > 0 || row.faultless) {
			continue
		}
		for _, program := range []sandbox.Program{sandbox.Regent, sandbox.Patroni} {
			if program == sandbox.Patroni && (o.Patroni == "" || row.notPatroni != "") {
				continue
			}
			c := trials.Case{
				Name: row.name + ", " + string(program), On: &trials.Cluster{Options: o.Options, Store: o.Store, Program: program},
				Steps: row.steps, Trials: o.Runs, Planned: row.planned,
				Done: func(all []trials.Trial) error {
					results = append(results, row.result(program, all))
					return nil
				},
			}
			c.On.CleanPages = !row.dirty
			if row.faultless {
				c.Trials = 1
			}
			cases = append(cases, c)
		}
	}
	err := trials.Run(ctx, cases)
	return results, err
}

func (row speedRow) result(program sandbox.Program, all []trials.Trial) SpeedResult {
	result := SpeedResult{Row: row.name, Program: program}
	var steps trials.Breakdown
	for _, t := range all {
		if t.Outcome == live.Broken {
			result.Violations = append(result.Violations, t.Why...)
		}
		if t.Err != nil || t.NotStreaming {
			result.Violations = append(result.Violations, cmp.Or(t.Err, errors.New("the cluster did not recover")).Error())
			continue
		}
		result.Stopped, result.Load = append(result.Stopped, cmp.Or(t.AfterPowerOn, t.Outage)), max(result.Load, t.Load)
		if t.Recovery > 0 {
			result.Recovery = append(result.Recovery, t.Recovery)
		}
		if row.faultless {
			result.Failovers = t.Failovers
		}
		steps = append(steps, t.Handover)
	}
	result.Steps = steps.String()
	return result
}

// cell formats the median, the maximum in parentheses, and any other figure that the goal refers to.
func (r SpeedResult) cell() string {
	if len(r.Stopped) == 0 {
		return "not measured"
	}
	text := fmt.Sprintf("%s (%s)", chaos.Seconds(trials.Median(r.Stopped)), chaos.Seconds(slices.Max(r.Stopped)))
	if len(r.Recovery) > 0 {
		text += ", crash recovery " + chaos.Seconds(trials.Median(r.Recovery))
	}
	if r.Row == BusyRow || r.Row == SitesRow {
		text = fmt.Sprintf("%d failovers, longest pause %s", r.Failovers, chaos.Seconds(r.Stopped[0]))
	}
	if len(r.Violations) > 0 {
		text += fmt.Sprintf(", **%d violations**", len(r.Violations))
	}
	return text
}

// against compares the median with that of the floor, if that was measured.
func (r SpeedResult) against(floor *SpeedResult) string {
	if floor == nil || len(floor.Stopped) == 0 {
		return ""
	}
	return fmt.Sprintf("%.1f × the floor (goal: %d ×); ", float64(trials.Median(r.Stopped))/float64(trials.Median(floor.Stopped)), timesFloor)
}

// verdict compares Regent's result with the row's goal. patroni is nil if it wasn't run.
func (row speedRow) verdict(regent SpeedResult, patroni *SpeedResult) string {
	if row.name == floorRow {
		return "" // it has no goal
	}
	if len(regent.Stopped) == 0 || len(regent.Violations) > 0 || regent.Failovers > 0 {
		return "**no**"
	}
	over := slices.Clone(regent.Stopped)
	for i, recovery := range regent.Recovery {
		over[i] -= recovery
	}
	figure := slices.Max(over)
	if row.byMedian {
		figure = trials.Median(over)
	}
	switch {
	case row.limit > 0 && figure > row.limit:
		return "**no**"
	case row.beatsPatroni && (patroni == nil || len(patroni.Stopped) == 0):
		return "yes; not compared with Patroni"
	case row.beatsPatroni && trials.Median(regent.Stopped) >= trials.Median(patroni.Stopped):
		return "**no**"
	default:
		return "yes"
	}
}

// SpeedTable writes each figure beside its goal, as Markdown.
func SpeedTable(w io.Writer, results []SpeedResult) {
	find := func(row string, program sandbox.Program) *SpeedResult {
		if i := slices.IndexFunc(results, func(r SpeedResult) bool { return r.Row == row && r.Program == program }); i >= 0 {
			return &results[i]
		}
		return nil
	}
	chaos.Printf(w,
		"| Production profile | Goal: writes stop for at most | Regent: median (max) | Met | Patroni: median (max) | Load average |\n"+
			"|---|---|---|---|---|---|\n")
	for _, row := range speedRows(0) {
		regent, patroni := find(row.name, sandbox.Regent), find(row.name, sandbox.Patroni)
		if regent == nil {
			continue
		}
		other := "not run"
		if row.notPatroni != "" {
			other = row.notPatroni
		} else if patroni != nil {
			other = patroni.cell()
		}
		chaos.Printf(w, "| %s | %s | %s | %s | %s | %.1f |\n", row.what, row.goal, regent.cell(), row.verdict(*regent, patroni), other,
			regent.Load)
	}
	for _, r := range results {
		if r.Steps != "" {
			chaos.Printf(w, "\n* `%s`: %s%s\n", r.Row, r.against(find(floorRow, sandbox.Regent)), r.Steps)
		}
		if len(r.Violations) > 0 {
			chaos.Printf(w, "\n* %s, `%s`: %s\n", r.Program, r.Row, strings.ReplaceAll(strings.Join(r.Violations, "; "), "\n", " "))
		}
	}
}

package live

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/sandbox"
)

// NeedsVolumes reports whether the script hangs a volume. That needs root, and excludes simulated hosts.
func (s *Script) NeedsVolumes() bool { return slices.Contains(s.needs(), Volumes) }

// BreaksALink reports whether the script belongs in the table of broken links.
func (s *Script) BreaksALink() bool { return s.English.Where == "link" }

// playableBy reports whether a program can play the disturbance on that store. Patroni has no keeper, and cannot use
// the embedded store.
func (s *Script) playableBy(p sandbox.Program, k sandbox.StoreKind) bool {
	keeper := func(step Step) bool { return slices.Contains(step.args, string(sandbox.Keeper)) }
	ours := k == sandbox.RaftStore || !s.common() || slices.ContainsFunc(s.Steps, keeper)
	return s.appliesTo(k) && (p != sandbox.Patroni || !ours)
}

// With returns the report with those results of an earlier one that it has no new result for.
func (r Report) With(earlier Report) Report {
	r.Results, r.Patroni = slices.Clone(r.Results), cmp.Or(r.Patroni, earlier.Patroni)
	for _, x := range earlier.Results {
		if _, played := r.find(x.Script, x.Program, x.Store); !played {
			r.Results = append(r.Results, x)
		}
	}
	return r
}

func (r Report) find(script string, p sandbox.Program, k sandbox.StoreKind) (Result, bool) {
	i := slices.IndexFunc(r.Results, func(x Result) bool { return x.Script == script && x.Program == p && x.Store == k })
	if i < 0 {
		return Result{}, false
	}
	return r.Results[i], true
}

// Disturbances writes the Markdown table of the disturbances, in which Regent and Patroni are compared on each script's first store.
// With links it has those that break a link, and its cells also have the longest pause of commits.
func (r Report) Disturbances(w io.Writer, links bool) error {
	scripts, err := Disturbances()
	if err != nil {
		return err
	}
	Printf(w, "%s\n\n| Script | Disturbance | Regent | %s | Regent, embedded store |\n|---|---|---|---|---|\n", r.Machine,
		cmp.Or(r.Patroni, "Patroni"))
	for _, s := range scripts {
		if s.BreaksALink() != links {
			continue
		}
		first := s.Stores[0]
		if links {
			first = besideStore
		}
		Printf(w, "| [%s](../../chaos/live/disturbances/%[1]s.txt) | %s | %s | %s | %s |\n", s.Name, s.English.Scenario,
			r.calmCell(s, sandbox.Regent, first), r.calmCell(s, sandbox.Patroni, first),
			r.calmCell(s, sandbox.Regent, sandbox.RaftStore))
	}
	return nil
}

func (r Report) calmCell(s *Script, p sandbox.Program, k sandbox.StoreKind) string {
	x, played := r.find(s.Name, p, k)
	switch {
	case !s.playableBy(p, k):
		return "does not apply"
	case !played || x.Outcome == NotRun || x.Undone:
		return "**not run**"
	case s.BreaksALink():
		return fmt.Sprintf("%s; %.1f s", consequences(s, x), x.Outage.Seconds())
	}
	return consequences(s, x)
}

func consequences(s *Script, x Result) string {
	what := slices.Clone(x.Happened)
	if x.Lost > 0 {
		what = append(what, fmt.Sprintf("rows lost: %d", x.Lost))
	}
	switch i := slices.IndexFunc(s.Steps, func(step Step) bool { return step.verb.Form == demanded }); {
	case len(what) > 0 && x.Outcome == Kept && i >= 0:
		return fmt.Sprintf("**%s**, because %s", strings.Join(what, ", "), s.Steps[i].args[0])
	case len(what) > 0:
		return "**" + strings.Join(what, ", ") + "**"
	case x.Outcome == Broken:
		return "**failed**"
	}
	return "nothing"
}

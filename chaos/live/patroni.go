package live

import (
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/internal/sandbox"
)

// These are the shortest timings that Patroni accepts. In a comparison, Regent uses them too.
const (
	besideTTL, besideLoopWait, besideRetryTimeout = 20 * time.Second, time.Second, 3 * time.Second
	// besideStore is the store that comparisons use.
	besideStore = sandbox.Etcd3Store
)

// both lists the rows that Patroni can run too, first for Regent and then for Patroni.
func (o Options) both(scripts []*Script) []pair {
	var out []pair
	for _, program := range []sandbox.Program{sandbox.Regent, sandbox.Patroni} {
		for _, p := range o.chosen(scripts) {
			if p.key.store == besideStore && p.script.common() {
				p.key.program = program
				out = append(out, p)
			}
		}
	}
	return out
}

// common reports whether Patroni can run the script. Checks that are specific to Regent can be skipped. Actions cannot,
// such as a kill that a line in Regent's log triggers.
func (s *Script) common() bool {
	return s.Fencing == "keeper" &&
		!slices.ContainsFunc(s.Settings, func(set string) bool { return strings.HasPrefix(set, "regent.") }) &&
		!slices.ContainsFunc(s.Steps, func(step Step) bool { return step.Kind == Do && step.verb.Ours })
}

// leftOut reports whether a step is skipped, because it is for another store or Patroni lacks the feature.
func (r *run) leftOut(s Step) bool {
	return len(s.On) > 0 && !slices.Contains(s.On, r.key.store) || r.key.program == sandbox.Patroni && s.verb.Ours
}

// Beside writes the Markdown table that compares Regent with Patroni.
func (r Report) Beside(w io.Writer, patroni string) error {
	scripts, err := Scripts()
	if err != nil {
		return err
	}
	chaos.Printf(w, "The rows of the failure table that both can be put through, on %s, with the shortest timings that Patroni takes\n"+
		"(ttl %s, loop_wait %s, retry_timeout %s) for both: the same scripts, the same judge, one after the other. Lines of a script about\n"+
		"Regent's journal and log are left out for Patroni.\n\n", besideStore, besideTTL, besideLoopWait, besideRetryTimeout)
	chaos.Printf(w, "%s Compared with %s.\n\n", r.Machine, patroni)
	chaos.Printf(w,
		"A cell: outage · acknowledged rows lost · time with two primaries · time until all members stream again. **Not kept**: "+
			"what the row\n"+
			"asserts didn't come; **not run**: nobody can say. The list below the table says more.\n\n"+
			"| script | scenario | what is asserted | Regent | Patroni |\n|---|---|---|---|---|\n")
	var failed []Result
	for _, s := range scripts {
		cells, any := "", false
		for _, program := range []sandbox.Program{sandbox.Regent, sandbox.Patroni} {
			i := slices.IndexFunc(r.Results, func(x Result) bool { return x.Script == s.Name && x.Program == program })
			switch {
			case i < 0:
				cells += " not chosen |"
				continue
			case r.Results[i].Outcome == Kept:
				cells += " " + r.Results[i].figures() + " |"
			case r.Results[i].Outcome == NotRun:
				cells += " **not run** |"
				failed = append(failed, r.Results[i])
			default:
				cells += " **not kept** " + r.Results[i].figures() + " |"
				failed = append(failed, r.Results[i])
			}
			any = true
		}
		if any {
			chaos.Printf(w, "| %s | %s | %s |%s\n", s.Name, s.English.Scenario, s.Asserts, cells)
		}
	}
	if len(failed) > 0 {
		chaos.Printf(w, "\n## What wasn't kept, or not run\n\n")
	}
	for _, x := range failed {
		chaos.Printf(w, "* %s, `%s`: %s\n", x.Program, x.Script, strings.ReplaceAll(strings.Join(x.Why, "; "), "\n", " "))
	}
	return nil
}

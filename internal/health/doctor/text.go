package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
)

// paragraph is a finding as people are shown it, with the findings that follow from it.
type paragraph struct {
	Finding
	effects []health.Problem
	// checks are the others that have found just the same.
	checks []string
}

// String is the report for people. Its first line is the verdict, which monitoring shows.
func (r Report) String() string {
	return r.Text(func(label, text string) string { return label + text })
}

// Text is String with each label and its text joined by wrap.
func (r Report) Text(wrap func(label, text string) string) string {
	var b strings.Builder
	indent := strings.Repeat(" ", 23)
	count := map[Level]int{}
	for _, p := range r.paragraphs() {
		count[p.Level]++
		if len(p.checks) > 0 {
			p.Text += " (also for " + strings.Join(p.checks, ", ") + ")"
		}
		fmt.Fprintln(&b, wrap(fmt.Sprintf("%-9s%-14s", p.Level, p.Check), p.Text))
		if p.Advice != "" {
			fmt.Fprintln(&b, wrap(indent+"-> ", p.Advice))
		}
		if len(p.effects) > 0 {
			fmt.Fprintln(&b, indent+"As a result:")
		}
		for _, effect := range p.effects {
			fmt.Fprintln(&b, wrap(indent+"  ", oneLine(effect.Diagnosis().Text)))
			if effect.Remedy != "" {
				fmt.Fprintln(&b, wrap(indent+"  -> ", oneLine(effect.Remedy)))
			}
		}
	}
	return fmt.Sprintf("%s: cluster %s, seen from %s: %d critical, %d warning, %d note\n\n%s", strings.ToUpper(r.Status.String()),
		cmp.Or(r.Cluster, "?"), cmp.Or(r.Member, "outside"), count[Critical], count[Warning], count[Note], &b)
}

// paragraphs returns the findings, with each group in the place of those that it stands for.
func (r Report) paragraphs() []paragraph {
	all := slices.Clone(r.groups)
	for _, f := range r.Findings {
		same := slices.IndexFunc(all, func(p paragraph) bool { return p.Level == f.Level && p.Text == f.Text && p.Advice == f.Advice })
		switch {
		case slices.Contains(r.grouped, f):
		case same >= 0:
			all[same].checks = append(all[same].checks, f.Check)
		default:
			all = append(all, paragraph{Finding: f})
		}
	}
	slices.SortStableFunc(all, func(a, b paragraph) int { return cmp.Compare(b.Level, a.Level) })
	return all
}

// group adds the assessment's groups of several problems to the report. If a part of one is skipped, the rest stand alone.
func (e *exam) group(r *Report) {
	for _, g := range e.verdict.Groups {
		var findings []Finding
		for _, covered := range g.Covers {
			if i := slices.IndexFunc(e.problems, func(p health.Problem) bool { return e.verdict.IsAt(covered, p) }); i >= 0 {
				f := e.found[i]
				f.Advice = config.FitAdvice(e.Config, f.Advice)
				findings = append(findings, f)
			}
		}
		if len(findings) < len(g.Covers) || len(findings) < 2 && g.Code != health.PlannedChange {
			continue
		}
		worst := slices.MaxFunc(findings, func(a, b Finding) int { return cmp.Compare(a.Level, b.Level) })
		cause := Finding{findings[0].Check, worst.Level, oneLine(g.Codes() + " " + g.Finding()), oneLine(config.FitAdvice(e.Config, g.Remedy))}
		r.groups, r.grouped = append(r.groups, paragraph{Finding: cause, effects: g.Effects}), append(r.grouped, findings...)
	}
}

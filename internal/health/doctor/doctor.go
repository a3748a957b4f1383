// Package doctor checks one host and its cluster for problems that would matter in the next failure, and says how to
// fix them.
//
// It first queries the store, the agents and their servers, in parallel and with timeouts. The checks then evaluate
// those answers and this host's files. It changes nothing, and needs no running agent. Anything that could not be
// checked is a finding, never a pass.
package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
)

// Level is how bad a finding is.
type Level = health.Severity

// The levels.
const (
	// OK means that the check ran and found no problem.
	OK = health.OK
	// Note is for a choice whose cost the operator should know, or a check that doesn't apply from this host.
	Note = health.Note
	// Warning is for a problem that will matter later or in a failure, or a check that could not run.
	Warning = health.Warning
	// Critical is for a problem that matters now, or puts data at risk.
	Critical = health.Critical
)

// Finding is one result of a check. It has advice unless its level is OK.
type Finding struct {
	Check  string `json:"check"`
	Level  Level  `json:"level"`
	Text   string `json:"finding"`
	Advice string `json:"advice,omitempty"`
}

// Report is all findings, the worst first.
type Report struct {
	Cluster  string    `json:"cluster"`
	Member   string    `json:"member,omitempty"`
	Status   Level     `json:"status"`
	Findings []Finding `json:"findings"`
	// In the text, groups stand for the findings in grouped.
	groups  []paragraph
	grouped []Finding
}

// ExitCode is that of a monitoring plugin: 0, 1 for warnings, 2 for what is critical.
func (r Report) ExitCode() int { return int(max(r.Status-Note, 0)) }

// check is one named check. Its function adds findings to the exam, and returns the text to show if it adds none.
type check struct {
	name string
	run  func(*exam) string
	// local is set if the check needs a member's file, on that member's host.
	local bool
}

var checks = []check{
	{"configuration", (*exam).configuration, false},
	{"permissions", (*exam).permissions, true},
	{"programs", (*exam).programs, true},
	{"members", (*exam).membership, false},
	{"health", (*exam).health, false},
	{"poolers", (*exam).poolers, false},
	{"parameters", (*exam).parameters, false},
	{"socket", (*exam).socket, true},
	{"slots", (*exam).slots, false},
	{"archiving", (*exam).archiving, false},
	{"backups", (*exam).backups, false},
	{"store", (*exam).storeHealth, false},
	{"clock", (*exam).clock, false},
	{"tls", (*exam).certificates, false},
	{"watchdog", (*exam).watchdog, true},
	{"fencing", (*exam).fencing, false},
	{"disks", (*exam).disks, false},
	{"layout", (*exam).layout, false},
}

// Checks names them all.
func Checks() (names []string) {
	for _, c := range checks {
		names = append(names, c.name)
	}
	return names
}

// Examine runs all checks but those to skip.
func Examine(ctx context.Context, p Patient, skip []string) Report {
	return gather(ctx, p).runChecks(skip)
}

// Unreadable is the report of a node whose configuration can't be loaded.
func Unreadable(err error) Report {
	return Report{
		Status: Critical, Findings: []Finding{{"configuration", Critical, oneLine(err.Error()), "fix the member's file, or name it by -c"}},
	}
}

// exam holds the gathered facts, and the findings so far.
type exam struct {
	*facts
	// running is the name of the running check.
	running string
	skipped []string
	found   []Finding
	// problems are the assessment's that are shown. Their findings are the first in found, in the same order.
	problems []health.Problem
}

func (f *facts) runChecks(skip []string) Report {
	r := Report{Cluster: f.Config.Scope, Member: string(f.Config.Name), Findings: []Finding{}}
	f.verdict = f.assess()
	e := exam{facts: f, skipped: skip}
	e.assessed()
	fine := map[string]string{}
	for _, c := range checks {
		e.running = c.name
		switch {
		case slices.Contains(skip, c.name):
		case c.local && !f.isMember():
			e.say(Note, "not checked: the file names no PostgreSQL of this host").then("run `regent doctor` on each member")
		default:
			fine[c.name] = c.run(&e)
		}
	}
	for _, c := range checks {
		e.running = c.name
		if text, ran := fine[c.name]; ran && !slices.ContainsFunc(e.found, func(f Finding) bool { return f.Check == c.name }) {
			e.say(OK, "%s", text)
		}
		for _, found := range e.found {
			found.Advice = config.FitAdvice(f.Config, found.Advice)
			if found.Check == c.name && !slices.Contains(r.Findings, found) {
				r.Findings = append(r.Findings, found)
			}
			if found.Level > Note {
				r.Status = max(r.Status, found.Level)
			}
		}
	}
	slices.SortStableFunc(r.Findings, func(a, b Finding) int { return cmp.Compare(b.Level, a.Level) })
	e.group(&r)
	return r
}

// say adds a finding. The result is valid for a call of then only until the next finding is added.
func (e *exam) say(l Level, format string, args ...any) *Finding {
	e.found = append(e.found, Finding{Check: e.running, Level: l, Text: oneLine(fmt.Sprintf(format, args...))})
	return &e.found[len(e.found)-1]
}

func (f *Finding) then(format string, args ...any) { f.Advice = oneLine(fmt.Sprintf(format, args...)) }

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

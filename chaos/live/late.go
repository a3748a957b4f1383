package live

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/chaos/judge"
)

// severity says how bad a failed row is. Tests treat a slow host differently from a broken guarantee.
type severity int

const (
	// unsafe is everything that is not known to be one of the others.
	unsafe severity = iota
	// disturbed: all safety checks were done and clean, but the service suffered, as when a lease expires under overload.
	disturbed
	// late: all checks were done, and only deadlines were missed.
	late
)

// progressForms lists the conditions that say that a cluster works or has recovered. Those that say that a primary has
// stopped, or whom commits wait for, must not be here.
func progressForms() []string {
	return []string{
		"a member beside NODE is primary", "a member outside the site of NODE is primary", "NODE streams", "NODE streams from NODE",
		"all members stream", "the cluster is whole", "writes are acknowledged", "NODE serves reads", "timeline is the one it was",
		"server of NODE is the one it was", "server of NODE is another one", "the store names NODE", "the store doesn't name NODE",
		"there is a synchronous standby", "health reports CODE", "health reports CODE on NODE", "list says TEXT",
		"WAL crosses between sites in COUNT streams", "raft is led from outside the site of NODE", nothingHappened, routesTo,
	}
}

// aboutProgress reports whether a step can be slow without any harm to safety.
func (s Step) aboutProgress() bool {
	switch s.verb.Form {
	case "NODE is ROLE":
		// Only the first primary is demoted. The judge limits how long another member may be out of recovery.
		return s.args[1] == "primary" || s.Kind == WaitFor && (s.args[0] == "replica" || s.args[0] == "other")
	case "PART of NODE is gone":
		return s.args[0] == "keeper"
	case "journal of NODE says TEXT", "log of NODE says TEXT":
		return s.Kind == WaitFor
	case "NODE answers COUNT at PATH":
		return s.args[1] == "200"
	}
	return s.Kind == Do || slices.Contains(progressForms(), s.verb.Form)
}

// severityOfBound says how bad it is to violate a limit.
func severityOfBound(b judge.Bound) severity {
	switch {
	case b.AtLeast:
	case b.Figure == judge.Outage, b.Figure == judge.Noticed, b.Figure == judge.Streaming:
		return late
	case b.Figure == judge.Failed:
		return disturbed
	}
	return unsafe
}

// aboutSpeed reports whether a limit depends on the host's speed.
func aboutSpeed(b judge.Bound) bool { return severityOfBound(b) == late && b.Figure != judge.Streaming }

// tolerate records a failure after which the script goes on, so that its safety checks are done. The row still fails.
func (r *run) tolerate(s severity, text string) {
	r.broken, r.severities[text] = append(r.broken, text), s
}

// noteIfLate records that something has happened only during Options.grace.
func (r *run) noteIfLate(what string, began time.Time, limit time.Duration) {
	if took := time.Since(began); r.o.grace > 0 && took > limit {
		r.tolerate(late, fmt.Sprintf("%s: only after %s, not within %s", what, took.Round(time.Millisecond), limit))
	}
}

// severityOf judges a failed row again without the milder findings. Whatever remains is unsafe.
func severityOf(e judge.Evidence, known map[string]severity) severity {
	for _, s := range []severity{late, disturbed} {
		e.Broken = slices.DeleteFunc(slices.Clone(e.Broken), func(text string) bool { return known[text] == s })
		e.Bounds = slices.DeleteFunc(slices.Clone(e.Bounds), func(b judge.Bound) bool { return severityOfBound(b) == s })
		if v := judge.Judge(e); v.OK() || v.Inconclusive() {
			return s
		}
	}
	return unsafe
}

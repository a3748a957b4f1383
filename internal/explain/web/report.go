package web

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/health"
)

// Report is the incident report of a cluster.
type Report struct {
	past
	Scope string
	// Health is the cluster's current health, or nil if the report ends in the past.
	Health *health.Assessment
}

// ReportOf returns the report for a history.
func ReportOf(scope string, h chronicle.History) Report { return Report{past: pastOf(h), Scope: scope} }

// HTML renders the report as a self-contained file.
func (r Report) HTML() ([]byte, error) { return render("report.html", r) }

// Period is the time that it covers.
func (r Report) Period() string {
	return r.Since.In(r.Until.Location()).Format(time.DateTime) + " to " + r.Until.Format(time.DateTime+" MST")
}

// Summary returns a one-line summary.
func (r Report) Summary() string {
	var total time.Duration
	for _, o := range r.Outages {
		total += o.Length()
	}
	sum := length(total)
	if slices.ContainsFunc(r.Outages, func(o chronicle.Outage) bool { return o.AtLeast }) {
		sum = "at least " + sum
	}
	text := fmt.Sprintf("%d outages, %s in all.", len(r.Outages), sum)
	switch len(r.Outages) {
	case 0:
		text = "No outage is recorded."
	case 1:
		text = "One outage of " + sum + "."
		if total == 0 {
			text = "One outage, whose length is not known."
		}
	}
	if len(r.Losses) > 0 || slices.ContainsFunc(r.Outages, func(o chronicle.Outage) bool { return o.Lost && o.Change == "" }) {
		text += " WAL was discarded."
	}
	if slices.ContainsFunc(r.Outages, func(o chronicle.Outage) bool { return o.Lost && o.Change != "" }) {
		text += " A restore or a revert has left later writes behind."
	}
	if queues := r.Queues(); len(queues) > 0 {
		var queued time.Duration
		for _, q := range queues {
			queued += q.Length()
		}
		text += fmt.Sprintf(" Sessions waited behind a lock for at least %s.", queued)
	}
	if r.Suspected != nil {
		text += fmt.Sprintf(" An outage may have been going on since %s.", r.Clock(r.Suspected.Began))
	}
	switch n := len(r.Reigns); {
	case r.Health != nil && r.Health.Severity == health.Critical:
		return "Now: " + r.Health.Overall() + " " + text
	case n == 0 || r.Suspected != nil:
		return text
	case r.Reigns[n-1].Leader == "", len(r.Outages) > 0 && r.Outages[len(r.Outages)-1].To == "":
		return text + " At the end nobody led."
	case len(r.Outages) > 0 && r.Outages[len(r.Outages)-1].Ongoing:
		return text + " At the end writes had not come back."
	default:
		return fmt.Sprintf("%s At the end %s led.", text, r.Reigns[n-1].Leader)
	}
}

// tells reports whether the verdict or a problem has said that sentence.
func (r Report) tells(what string) bool {
	if r.Health == nil {
		return false
	}
	return strings.HasPrefix(r.Health.Overall(), strings.TrimSuffix(what, ".")) ||
		slices.ContainsFunc(r.Health.Problems, func(p health.Problem) bool {
			return strings.HasPrefix(what, strings.TrimSuffix(p.Title, "."))
		})
}

// plain escapes names and reasons, so that Markdown doesn't read them as table borders, tags, links or images.
var plain = strings.NewReplacer("|", `\|`, "<", `\<`, "](", `]\(`, `\`, `\\`, "\n", " ").Replace

func item(p health.Problem) string {
	text := fmt.Sprintf("* **%s** (%s): %s", p.Severity, p.Code, plain(p.Finding()))
	if p.Remedy != "" {
		text += " To do: " + plain(p.Remedy)
	}
	return text + "\n"
}

// Markdown renders the report for a terminal or a ticket.
func (r Report) Markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# What happened in %s\n\n%s\n\n**%s**\n", plain(r.Scope), r.Period(), plain(r.Summary()))
	if f := r.LastFailover(false); f != nil {
		fmt.Fprintf(&b, "\n%s\n\n* **Cause**: %s\n* **Lost**: %s\n* **To do**: %s\n",
			plain(f.Heading(r.Until, r.Until.Location())), plain(f.Cause), plain(f.Loss), plain(f.Do))
	}
	for _, doubt := range r.Doubts() {
		fmt.Fprintf(&b, "\n%s\n", plain(doubt))
	}
	for _, o := range r.Outages {
		took := length(o.Length())
		if o.AtLeast {
			took = "at least " + took
		}
		fmt.Fprintf(&b, "\n## %s: %s\n\n* **Outage**: %s, %s (%s to %s)\n* **Cause**: %s\n* **Lost**: %s\n",
			r.Clock(o.Began), plain(o.String()), took, o.Basis, r.Exact(o.Began), r.Exact(o.Ended), plain(o.Cause), plain(o.Loss))
	}
	if o := r.Suspected; o != nil {
		fmt.Fprintf(&b, "\n## %s: %s: an outage may be going on\n\n* **So far**: %s, %s\n* **Cause**: %s\n",
			r.Clock(o.Began), plain(o.String()), length(o.Length()), o.Basis, plain(o.Cause))
	}
	for _, q := range r.Queues() {
		fmt.Fprintf(&b, "\n## %s: a queue behind a lock\n\n%s\n", r.Clock(q.From), plain(q.String()))
	}
	for _, loss := range r.Losses {
		fmt.Fprintf(&b, "\n**Lost outside of an outage**: %s\n", plain(loss))
	}
	heading := "\n## Now\n\n"
	if r.Health != nil {
		b.WriteString(heading)
		if r.Health.Severity < health.Critical { // otherwise the summary says it
			fmt.Fprintf(&b, "%s\n\n", plain(r.Health.Overall()))
		}
		for _, g := range r.Health.Groups {
			b.WriteString(item(g.Problem))
			for _, effect := range g.Effects {
				b.WriteString("  " + item(effect))
			}
		}
		heading = ""
	}
	for _, a := range r.Accounts {
		if now := a.Present; now != nil && !r.tells(now.Brief.What) {
			fmt.Fprintf(&b, "%s* %s", heading, plain(now.Brief.What))
			if r.Health == nil { // otherwise the problems above include the remedies
				fmt.Fprintf(&b, " To do: %s", plain(now.Brief.Do))
			}
			b.WriteString("\n")
			heading = ""
		}
	}
	heading = "\n## Timeline\n\n| Time | Member | What | Why |\n|---|---|---|---|\n"
	for _, e := range r.Entries {
		fmt.Fprintf(&b, "%s| %s | %s | %s | %s |\n", heading, r.Exact(e.Time), plain(string(e.Member)), plain(e.What), plain(e.Why))
		heading = ""
	}
	return b.String()
}

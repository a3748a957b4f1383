package live

import (
	"io"
	"slices"

	"github.com/pgregent/regent/chaos"
)

// markdownSites writes the table of the rows with sites: a line for each row and layout, and a column for each store.
func (r Report) markdownSites(w io.Writer) error {
	scripts, err := SiteScripts()
	if err != nil {
		return err
	}
	stores := r.stores()
	r.markdownHead(w, "| Fault | What must happen | Layout | Goal for the outage |")
	for _, s := range inEachLayout(scripts) {
		if !slices.ContainsFunc(r.Results, func(x Result) bool { return x.Script == s.Name }) {
			continue
		}
		goal := "–"
		if s.Goal > 0 {
			goal = "≤ " + chaos.Seconds(s.Goal)
		}
		chaos.Printf(w, "| %s | %s | %s | %s |", s.English.Scenario, s.Asserts, s.layout(), goal)
		for _, k := range stores {
			chaos.Printf(w, " %s |", r.cell(s, k))
		}
		chaos.Printf(w, "\n")
	}
	r.markdownTrouble(w)
	return nil
}

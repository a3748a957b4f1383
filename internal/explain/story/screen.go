package story

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pgregent/regent/internal/health"
)

// A terminal has at least 24 rows of 80 columns. The command and the next prompt take two rows.
const screenRows, screenColumns = 22, 80

// paragraph is a wrapped text. It has no rows if it is left out. The terminal folds a row that is too wide.
type paragraph struct{ rows []string }

// screen is an answer that is being shortened. Its other fields point into all.
type screen struct {
	all []*paragraph
	// extras are left out first, from the last to the first. Then the problems are shortened.
	extras   []*paragraph
	problems []shownProblem
	// more counts the problems that are left out.
	more *paragraph
}

type shownProblem struct {
	finding, remedy *paragraph
	title           string
}

// Screen is the most important part of the answer, for one screen of a terminal. Times are in zone.
func (a Answer) Screen(zone *time.Location) string {
	if !a.Known {
		return a.Text(zone)
	}
	var s screen
	urgent := a.Health != nil && a.Health.Severity == health.Critical // the present then matters more than its history
	if !urgent {
		s.addFailover(a, zone)
	}
	if b := a.Brief; b.What != "" {
		s.add("What:  ", b.What)
		s.add("Why:   ", b.Why)
		s.add("Do:    ", b.Do)
		s.add("", "")
	}
	if a.Health != nil {
		s.addHealth(a)
	} else {
		s.addDecision(a, zone)
	}
	if urgent {
		s.addFailover(a, zone)
	}
	s.add("", "`regent why --details` shows everything, with the rules that were rejected.")
	s.shorten()
	return strings.Join(s.rows(), "\n") + "\n"
}

func (s *screen) add(label, text string) *paragraph {
	s.all = append(s.all, &paragraph{wrap(label, text)})
	return s.all[len(s.all)-1]
}

func (s *screen) addFailover(a Answer, zone *time.Location) {
	if f := a.Failover; f != nil {
		s.add("", f.Heading(a.At, zone))
		s.add("Cause: ", f.Cause)
		s.add("Lost:  ", f.Loss)
		s.add("Do:    ", f.Do)
		s.add("", "")
	}
	if o := a.Outage; o != nil {
		s.add("", o.Heading(a.At, zone))
		s.extras = append(s.extras, s.add("Cause: ", o.Cause))
		s.add("", "")
	}
}

func (s *screen) addHealth(a Answer) {
	verdict := a.Brief.beyond(a.Member, *a.Health)
	lines := verdict.Lines(func(health.Problem) bool { return false })
	s.add("", a.Brief.withoutWhat(lines[0]))
	for _, p := range verdict.Groups {
		if p.Severity < health.Warning {
			continue
		}
		shown := shownProblem{finding: s.add("", p.Lines()[0]), remedy: &paragraph{}}
		if p.Remedy != "" {
			shown.remedy = s.add("  -> ", p.Remedy)
		}
		if len(p.Effects) > 0 {
			s.extras = append(s.extras, s.addEffects(p.Effects))
		}
		p.Cause = ""
		shown.title = p.Lines()[0]
		s.problems = append(s.problems, shown)
	}
	s.more = s.add("", "")
	s.more.rows = nil
	firstSite, sites := len(lines)-len(verdict.Sites), &paragraph{} // all sites or none
	for _, line := range lines[1:firstSite] {
		s.extras = append(s.extras, s.add("", line))
	}
	for _, line := range lines[firstSite:] {
		sites.rows = append(sites.rows, wrap("", line)...)
	}
	s.all, s.extras = append(s.all, sites), append(s.extras, sites)
	s.add("", "")
}

func (s *screen) addEffects(effects []health.Problem) *paragraph {
	all := s.add("  ", "As a result:")
	for _, p := range effects {
		all.rows = append(all.rows, wrap("    ", p.Lines()[0])...)
		if p.Remedy != "" {
			all.rows = append(all.rows, wrap("      -> ", p.Remedy)...)
		}
	}
	return all
}

func (s *screen) addDecision(a Answer, zone *time.Location) {
	w := answerWriter{zone: zone}
	w.heading(a)
	s.add("", strings.TrimSpace(w.b.String()))
	if a.Hole != "" {
		s.add("", "The journal has a gap after this ("+a.Hole+"): later decisions may be missing.")
	}
	for _, field := range [][2]string{{"Rule:  ", a.Rule}, {"Fact:  ", w.moment(a.Fact)}, {"Lost:  ", a.GivenUp}} {
		if field[1] != "" {
			s.add(field[0], field[1])
		}
	}
	type line struct {
		at   time.Time
		text string
	}
	var history []line
	for _, t := range a.Turns {
		history = append(history, line{t.Time, fmt.Sprintf("%s: %s", t.To, Plain(t.Reason))})
	}
	for _, step := range a.Steps {
		history = append(history, line{step.Time, strings.TrimPrefix(step.Line(zone), step.Time.In(zone).Format(TimeLayout))})
	}
	slices.SortStableFunc(history, func(x, y line) int { return x.at.Compare(y.at) })
	for _, l := range history {
		s.extras = slices.Insert(s.extras, 0, s.add(l.at.In(zone).Format(time.DateTime)+"  ", l.text)) // the oldest is left out first
	}
	s.add("", "")
}

// shorten leaves out the least important parts until the rest fits. It keeps the worst problem with its remedy.
func (s *screen) shorten() {
	fits := func() bool { return height(s.rows()) <= screenRows }
	for i := len(s.extras) - 1; i >= 0 && !fits(); i-- {
		s.extras[i].rows = nil
	}
	for i := len(s.problems) - 1; i > 0 && !fits(); i-- {
		p := s.problems[i]
		p.finding.rows, p.remedy.rows = wrap("", p.title), nil
		p.finding.cut(1)
	}
	for i := len(s.problems) - 1; i > 0 && !fits(); i-- {
		n := len(s.problems) - i
		s.problems[i].finding.rows = nil
		s.more.rows = wrap("", fmt.Sprintf("%d more problem%s: `regent list` shows all.", n, Plural(n)))
	}
	for !fits() {
		longest := slices.MaxFunc(s.all, func(p, q *paragraph) int { return height(p.rows) - height(q.rows) })
		if height(longest.rows) == 1 {
			return
		}
		longest.cut(height(longest.rows) - 1)
	}
}

// height is how many rows the terminal needs.
func height(rows []string) (n int) {
	for _, row := range rows {
		n += 1 + max(utf8.RuneCountInString(row)-1, 0)/screenColumns
	}
	return n
}

func (s *screen) rows() (rows []string) {
	for _, p := range s.all {
		rows = append(rows, p.rows...)
	}
	return rows
}

// word is a word, or a command in backticks.
var word = regexp.MustCompile("[^\\s`]*`[^`]+`\\S*|\\S+")

func wrap(label, text string) []string { return Wrap(label, text, screenColumns) }

// Wrap breaks a text into rows behind its label. It never breaks a path or a command, so that they can be copied.
func Wrap(label, text string, columns int) []string {
	indent := strings.Repeat(" ", len(label))
	if strings.TrimSpace(label) == "" {
		indent += "  "
	}
	folds := func(row string) int { return max(utf8.RuneCountInString(row)-1, 0) / columns }
	rows := []string{label}
	for i, w := range word.FindAllString(oneLine(text), -1) {
		switch last := &rows[len(rows)-1]; {
		case i == 0:
			*last += w
		case folds(*last+" "+w) == folds(*last):
			*last += " " + w
		default:
			rows = append(rows, indent+w)
		}
	}
	return rows
}

// cut keeps what fills n rows of the terminal, and marks that there was more.
func (p *paragraph) cut(n int) {
	if height(p.rows) <= n {
		return
	}
	i := 0
	for height(p.rows[:i+1]) < n {
		i++
	}
	last, room := []rune(p.rows[i]), (n-height(p.rows[:i]))*screenColumns
	p.rows = append(p.rows[:i], string(last[:min(len(last), room-1)])+"…")
}

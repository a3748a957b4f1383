package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/charmbracelet/x/ansi"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health/activity"
)

// mostRows is the length of a list that has room.
const mostRows = 10

// topScreen renders a summary within that many columns and rows, of which 0 is no limit. Lists shrink, and the cause stays whole.
func topScreen(s activity.Summary, columns, rows int) string {
	lists := []topList{blockingList(s), oldestList(s), costlyList(s)}
	cause := causeLines(s.Causes, columns, rows > 0)
	shown := make([]int, len(lists))
	for i, l := range lists {
		shown[i] = min(len(l)-1, mostRows)
	}
	shown[0] = min(len(lists[0])-1, 3*mostRows)
	var lines []string
	for {
		lines = headLines(s)
		for i, l := range lists {
			lines = append(lines, l[:1+shown[i]].lines()...)
		}
		// The tree gives way last.
		weights := []int{shown[0] / 3, shown[1], shown[2]}
		longest := slices.Index(weights, slices.Max(weights))
		if rows == 0 || len(lines)+len(cause) < rows || shown[longest] == 0 {
			break
		}
		shown[longest]--
	}
	if rows > 0 {
		cause = cause[max(len(cause)-rows+1, 0):] // the command must be whole
		lines = lines[:max(min(len(lines), rows-len(cause)-1), 0)]
	}
	for i, line := range lines {
		if columns > 0 {
			lines[i] = ansi.Truncate(line, columns, "…")
		}
	}
	return strings.Join(append(append(lines, ""), cause...), "\n")
}

// visible makes users' text one line, in which nothing acts on a terminal or hides other text.
func visible(text string) string { return session.Printable(strings.Join(strings.Fields(text), " ")) }

func headLines(s activity.Summary) []string {
	var clients, waits []string
	for _, g := range s.Clients[:min(len(s.Clients), 4)] {
		clients = append(clients, fmt.Sprintf("%d %s %s", g.Count, who(g.Role, g.Application), g.State))
	}
	for _, w := range s.Waits[:min(len(s.Waits), 6)] {
		waits = append(waits, fmt.Sprintf("%d %s", w.Sessions, w.Event))
	}
	return []string{
		visible(fmt.Sprintf("%s at %s", s.Member, s.Time.Format(time.DateTime))),
		visible(fmt.Sprintf("Connections: %s. %s", s.Connections, strings.Join(clients, ", "))),
		visible("Active sessions wait for: " + cmp.Or(strings.Join(waits, ", "), "none is active")),
	}
}

// who is cut short, so that one long name doesn't push the statements off the screen.
func who(role, application string) string {
	return ansi.Truncate(visible(strings.TrimSuffix(role+"/"+application, "/")), 28, "…")
}

// topList is a table, whose first row is its heading. Its cells are safe to print.
type topList [][]string

// lines returns nothing for an empty list.
func (l topList) lines() []string {
	if len(l) == 1 {
		return nil
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, row := range l {
		_, _ = fmt.Fprintf(w, "\n%s", strings.Join(row, "\t")) // a Builder takes everything
	}
	_ = w.Flush()
	return strings.Split(b.String(), "\n")
}

// sessionRow ends with what the session does, and its statement.
func sessionRow(indent string, s *activity.Session) []string {
	id, age, state := strconv.Itoa(s.PID), s.Open, strings.Replace(s.State, "in transaction", "in xact", 1)
	switch l := s.Awaits; {
	case s.Prepared != "":
		id = "xid " + s.Prepared
	case l != nil:
		kinds := map[string]string{"tuple": "a row", "transactionid": "a row", "virtualxid": "a transaction", "relation": "a table"}
		age, state = l.For, "waits for "+cmp.Or(l.Name, kinds[l.Type], "a lock ("+l.Type+")")
		if l.Name != "" && l.Type != "relation" {
			state = "waits for a row of " + l.Name
		}
	case s.State == "active" && s.Wait != "":
		state = s.Wait
	}
	age = cmp.Or(age, s.Since)
	return []string{indent + id, who(cmp.Or(s.Kind, s.Role), s.Application), age.String(), visible(state), visible(s.Statement)}
}

func blockingList(s activity.Summary) topList {
	l := topList{{"BLOCKING", "WHO", "FOR", "STATE", "STATEMENT"}}
	for _, q := range s.Queues {
		l = append(l, sessionRow("", q.Session))
		for _, other := range q.Others[:min(len(q.Others), 2)] {
			l = append(l, sessionRow("+ ", other))
		}
		l = l.withWaiters("", q.Blocks)
	}
	return l
}

// withWaiters gives one row to the waiters that do the same and block nobody. That row has the longest wait.
func (l topList) withWaiters(indent string, waiters []*activity.Tree) topList {
	rows, counts := map[[4]string]int{}, map[[4]string]int{}
	for _, w := range waiters {
		alike := [4]string{w.Role, w.Application, w.Awaits.Name, w.Shape()}
		if w.Blocks == nil {
			if counts[alike]++; counts[alike] > 1 {
				l[rows[alike]][0] = fmt.Sprintf("%s└ %d×", indent, counts[alike])
				continue
			}
			rows[alike] = len(l)
		}
		l = append(l, sessionRow(indent+"└ ", w.Session)).withWaiters(indent+"  ", w.Blocks)
	}
	return l
}

func oldestList(s activity.Summary) topList {
	l := topList{{"OLDEST", "WHO", "OPEN", "STATE", "STATEMENT"}}
	for _, one := range s.Oldest {
		row := sessionRow("", one)
		row[2] = one.Open.String()
		l = append(l, row)
	}
	return l
}

func costlyList(s activity.Summary) topList {
	l := topList{{"COSTLIEST", "MOSTLY", "STATEMENT, in the last " + s.Window.String()}}
	for _, c := range s.Costly {
		l = append(l, []string{fmt.Sprintf("%.2f sessions", c.Sessions), visible(c.Wait), visible(c.Statement)})
	}
	return l
}

// causeLines ends with the likeliest cause and its command. With breaks, the command is continued as in a shell.
func causeLines(causes []activity.Cause, columns int, breaks bool) []string {
	var text string
	for _, c := range causes[1:] {
		text += "Also: " + visible(c.Sentence) + "\n"
	}
	text += visible(causes[0].Sentence + " " + causes[0].Advice)
	lines, command := strings.Split(ansi.Wrap(text, columns, ""), "\n"), causes[0].Command
	if command == "" {
		return lines
	}
	line := " "
	for word := range strings.SplitSeq(session.Printable(strings.ReplaceAll(command, "\n", "?")), " ") {
		if breaks && line != " " && len(line)+len(word)+3 > columns {
			lines, line = append(lines, line+` \`), word
		} else {
			line += " " + word
		}
	}
	return append(lines, line)
}

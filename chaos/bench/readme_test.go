package bench

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// headlines say where each row of the README's table comes from: a row of the comparison, and Regent's column.
var headlines = map[string][2]string{
	"Switchover":                                     {"switchover", "Regent, ttl 20"},
	"The primary's agent is stopped":                 {"clean stop of the primary's agent", "Regent, ttl 20"},
	"PostgreSQL is killed":                           {"SIGKILL of the primary's postmaster", "Regent, ttl 20"},
	"The agent is killed, and comes back 35 s later": {"SIGKILL of the primary's agent, back after ttl + 15 s", "Regent, ttl 20"},
	"The host dies, with the lowest `ttl` that each allows (2 and 20)": {"SIGKILL of the primary's node", "Regent, ttl 2"},
}

// table returns the cells of the first table after a mark, with the heading first.
func table(t *testing.T, file, mark string) (rows [][]string) {
	t.Helper()
	text, err := os.ReadFile("../../" + file)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(text), mark)
	for line := range strings.Lines(rest) {
		switch {
		case strings.HasPrefix(line, "| "):
			rows = append(rows, strings.Split(strings.Trim(line, "| \n"), " | "))
		case len(rows) > 0 && !strings.HasPrefix(line, "|"):
			return rows
		}
	}
	t.Fatalf("%s has no table after %q", file, mark)
	return nil
}

// headline converts a cell of the comparison to the README's wording. It must not omit lost rows or a second primary.
func headline(cell string) string {
	text, _, _ := strings.Cut(cell, "<br>")
	var harm []string
	if m := regexp.MustCompile(`two primaries: ([^<]+)`).FindStringSubmatch(cell); m != nil {
		harm = append(harm, "two primaries for "+m[1])
	}
	if m := regexp.MustCompile(`rows lost: (\d+)`).FindStringSubmatch(cell); m != nil {
		harm = append(harm, m[1]+" rows lost")
	}
	if len(harm) > 0 {
		text += ", **" + strings.Join(harm, ", ") + "**"
	}
	return text
}

func TestTheReadmeRepeatsTheMeasuredFigures(t *testing.T) {
	readme := table(t, "README.md", "how long writes stop")
	measured := table(t, "docs/reference/performance.md", "<!-- figures: compare-etcd3 -->")
	if len(readme)-1 != len(headlines) {
		t.Errorf("the README has %d rows, and this test knows %d", len(readme)-1, len(headlines))
	}
	for _, row := range readme[1:] {
		from := headlines[row[0]]
		for i, column := range []string{from[1], readme[0][2] + ", ttl 20"} {
			y := slices.IndexFunc(measured, func(r []string) bool { return r[0] == from[0] })
			x := slices.Index(measured[0], column)
			if x < 0 || y < 0 {
				t.Errorf("%s: the comparison has no row %q, or no column %q", row[0], from[0], column)
			} else if want := headline(measured[y][x]); row[i+1] != want {
				t.Errorf("%s, %s: the README says %q, and the measurement %q", row[0], column, row[i+1], want)
			}
		}
	}
}

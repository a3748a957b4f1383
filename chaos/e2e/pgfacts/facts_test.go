package pgfacts

import (
	_ "embed"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

const oldest, newest = 12, 19

//go:embed testdata/differences.txt
var differences string

// TestMain has the source copied, because the user who runs PostgreSQL may be unable to read the clone.
func TestMain(m *testing.M) {
	var dirs []string
	for _, dir := range talkers {
		if abs, err := filepath.Abs("../../../" + dir); err == nil && testset.All() {
			dirs = append(dirs, abs)
		}
	}
	pgtest.Main(m, dirs...)
}

// fact is something that a version of PostgreSQL may know.
type fact struct{ kind, name string }

var (
	query      = regexp.MustCompile(`^\s*(SELECT|WITH)\s[^;\x01]+$`)
	identifier = regexp.MustCompile(`[a-z][a-z0-9]*(_[a-z0-9]+)+`)
	event      = regexp.MustCompile(`(?:^|')((?:[A-Z]+[a-z]+){2,})(?:$|')`)
	option     = regexp.MustCompile(`--[a-z][a-z-]+`)
)

// factsIn guesses what a string may say about PostgreSQL. The package's strings show which tools it runs.
func factsIn(s text, ofPackage map[string]bool) (facts []fact) {
	if s.sought {
		for part := range strings.SplitSeq(s.value, gap) {
			if part = strings.TrimSpace(part); len(part) >= 6 {
				facts = append(facts, fact{"message", part})
			}
		}
		return facts
	}
	if query.MatchString(s.value) {
		facts = append(facts, fact{"query", strings.ReplaceAll(s.value, "%d", "1")})
	}
	for _, name := range identifier.FindAllString(s.value, -1) {
		for _, kind := range []string{"parameter", "reloadable", "relation", "function", "column"} {
			facts = append(facts, fact{kind, name})
		}
	}
	for _, match := range event.FindAllStringSubmatch(s.value, -1) {
		facts = append(facts, fact{"event", match[1]})
	}
	for _, tool := range tools {
		if ofPackage[tool] && strings.HasPrefix(s.value, "--") {
			facts = append(facts, fact{"option", tool + " " + option.FindString(s.value)})
		}
	}
	return facts
}

// productFacts returns the packages that use each fact.
func productFacts(t *testing.T) map[fact][]string {
	texts, stringsOf, users := productTexts(t), map[string]map[string]bool{}, map[fact][]string{}
	for _, s := range texts {
		if stringsOf[path.Dir(s.file)] == nil {
			stringsOf[path.Dir(s.file)] = map[string]bool{}
		}
		stringsOf[path.Dir(s.file)][s.value] = true
	}
	for _, s := range texts {
		for _, f := range factsIn(s, stringsOf[path.Dir(s.file)]) {
			if pkg := path.Base(path.Dir(s.file)); !slices.Contains(users[f], pkg) {
				users[f] = append(users[f], pkg)
			}
		}
	}
	return users
}

func span(majors []int) string {
	switch n := len(majors); {
	case n == 0:
		return "none"
	case n > 1 && majors[n-1]-majors[0] == n-1:
		return fmt.Sprintf("%d-%d", majors[0], majors[n-1])
	default:
		return strings.Trim(fmt.Sprint(majors), "[]")
	}
}

// listed reports whether a line of differences.txt begins with head and names the package.
func listed(head, pkg string) bool {
	for line := range strings.Lines(differences) {
		if packages, ok := strings.CutPrefix(line, head); ok && (slices.Contains(strings.Fields(packages), pkg) || packages == " *\n") {
			return true
		}
	}
	return false
}

func TestEveryDifferenceBetweenVersionsIsKnown(t *testing.T) {
	testset.OnlyAll(t)
	users, holdsOn, asked := productFacts(t), map[fact][]int{}, 0
	for major := oldest; major <= newest; major++ {
		t.Run(strconv.Itoa(major), func(t *testing.T) {
			v := startVersion(t, major)
			for f := range users {
				if v.knows(t, f) {
					holdsOn[f] = append(holdsOn[f], major)
				}
			}
			asked++
		})
	}
	if asked <= newest-oldest {
		pgtest.Need(t, "the comparison needs every version")
	}
	counts := map[string]int{}
	for _, f := range slices.SortedFunc(maps.Keys(users), func(a, b fact) int { return strings.Compare(a.kind+a.name, b.kind+b.name) }) {
		on := holdsOn[f]
		if len(on) == 0 && f.kind != "query" {
			continue
		}
		counts[f.kind]++
		head := fmt.Sprintf("%s | %.70s | %s |", f.kind, strings.Join(strings.Fields(f.name), " "), span(on))
		same := len(on) == asked || f.kind == "reloadable" && slices.Equal(on, holdsOn[fact{"parameter", f.name}])
		missing := slices.DeleteFunc(users[f], func(pkg string) bool { return same || listed(head, pkg) })
		slices.Sort(missing)
		if len(missing) > 0 {
			t.Errorf("make the code cope with this, and add it to differences.txt:\n%s %s", head, strings.Join(missing, " "))
		} else if testing.Verbose() {
			t.Log(head)
		}
	}
	for _, kind := range []string{"query", "parameter", "reloadable", "relation", "function", "column", "event", "option", "message"} {
		t.Logf("%s: %d", kind, counts[kind])
		if counts[kind] == 0 {
			t.Errorf("no %s was found in the source", kind)
		}
	}
}

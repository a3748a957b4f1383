package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// block is a fenced block of a page.
type block struct {
	page  string
	parts []string // the headings above it, as links name them
	line  int
	lang  string
	on    []string // machines that a script is for
	at    []string // MACHINE:PATH of a file
	till  bool
	// into is set if the text is merged into the member's file on those machines, after the keys in without are removed.
	into    bool
	without []string
	text    string
	says    string // the expected output of a script
	// do is what a comment asks for: see the package's documentation.
	do   string
	args []string
}

func (b block) String() string { return fmt.Sprintf("%s:%d", b.page, b.line) }

// in tells whether the block stands in a place: PAGE, PAGE#HEADING, or PAGE#FROM..BEFORE, of which either heading may be missing.
func (b block) in(place string) bool {
	page, part, _ := strings.Cut(place, "#")
	if from, before, isRange := strings.Cut(part, ".."); isRange || part == "" {
		return page == b.page && (from == "" || slices.Contains(b.parts, from)) && !slices.Contains(b.parts, before)
	}
	return page == b.page && part == b.parts[len(b.parts)-1]
}

// asks reports whether the block has an instruction to run.
func (b block) asks() bool { return len(b.on) > 0 || len(b.at) > 0 || b.do != "" }

// blocksIn are the blocks of a place.
func blocksIn(t *testing.T, place string) []block {
	t.Helper()
	page, _, _ := strings.Cut(place, "#")
	found := slices.DeleteFunc(manualPages(t)[page], func(b block) bool { return !b.in(place) })
	if len(found) == 0 {
		t.Fatalf("the manual has no %s, or nothing to do there", place)
	}
	return found
}

const (
	readme = "the project's README"
	// These are the only pages of the reference with steps to follow.
	bundles = "reference/bundles"
	servers = "reference/dcs-servers"
	// drill is written like a page, but is none of the manual.
	drill = "standby-drill"
)

// fileOf returns the path of a page.
func fileOf(page string) string {
	switch page {
	case readme:
		return "../../../README.md"
	case drill:
		return "testdata/" + drill + ".md"
	}
	return "../../../docs/" + page + ".md"
}

// manualPages are all pages for users, by their names without .md.
func manualPages(t *testing.T) map[string][]block {
	t.Helper()
	files, err := filepath.Glob("../../../docs/*.md")
	if err != nil || len(files) < 5 {
		t.Fatalf("%d pages: %v", len(files), err)
	}
	names := []string{bundles, servers, drill, readme}
	for _, file := range files {
		names = append(names, strings.TrimSuffix(filepath.Base(file), ".md"))
	}
	pages := map[string][]block{}
	for _, name := range names {
		text, err := os.ReadFile(fileOf(name))
		if err != nil {
			t.Fatal(err)
		}
		pages[name] = blocks(t, name, string(text))
	}
	return pages
}

var (
	fence  = regexp.MustCompile("^( *)```(.*)$")
	remark = regexp.MustCompile(`<!-- ([\w-]+(?: .*?)??) -->`) // not the marks around figures, whose first word ends in a colon
	signs  = regexp.MustCompile(`^#+ |[^\pL\pN _-]`)           // what a link leaves out of a heading
)

func blocks(t *testing.T, page, text string) []block {
	t.Helper()
	var out []block
	var open *block
	var indent string
	var parts []string
	for i, line := range strings.Split(text, "\n") {
		m := fence.FindStringSubmatch(line)
		switch {
		case m != nil && open == nil:
			indent = m[1]
			open = parseFence(t, page, i+1, m[2])
			open.parts = parts
		case m != nil:
			if last := len(out) - 1; open.lang == "text" && last >= 0 && out[last].lang == "sh" && out[last].says == "" {
				out[last].says = open.text
			} else {
				out = append(out, *open)
			}
			open = nil
		case open != nil:
			open.text += strings.TrimPrefix(line, indent) + "\n"
		case strings.HasPrefix(line, "#"):
			parts = append(parts, strings.ReplaceAll(signs.ReplaceAllString(strings.ToLower(line), ""), " ", "-"))
		default:
			for _, m := range remark.FindAllStringSubmatch(line, -1) {
				words := strings.Fields(m[1])
				out = append(out, block{page: page, parts: parts, line: i + 1, do: words[0], args: words[1:]})
			}
		}
	}
	if open != nil {
		t.Errorf("%s: the block isn't closed", open)
	}
	return out
}

func parseFence(t *testing.T, page string, line int, info string) *block {
	t.Helper()
	words := strings.Fields(info)
	b := &block{page: page, line: line}
	if len(words) == 0 {
		t.Errorf("%s: the block doesn't say what it is", b)
		return b
	}
	b.lang = words[0]
	rest := words[1:]
	for i, w := range rest {
		switch {
		case i == 0 && (w == "on" || w == "at"):
		case i == 0 && w == "into" && b.lang == "yaml":
			b.into = true
		case b.into && w == "without":
			b.without = rest[i+1:]
			return b
		case b.into:
			b.on = append(b.on, w)
		case len(rest) > 0 && rest[0] == "on" && w == "until":
			b.till = true
		case len(rest) > 0 && rest[0] == "on":
			b.on = append(b.on, w)
		case len(rest) > 0 && rest[0] == "at" && (strings.Contains(w, ":/") || strings.Contains(w, ":~/")):
			b.at = append(b.at, w)
		default:
			t.Errorf("%s: what does %q mean?", b, w)
		}
	}
	return b
}

var (
	numbers = regexp.MustCompile(`[0-9]+(\.[0-9]+)?`)
	widths  = regexp.MustCompile(`[-+ ]+`)
)

// shape normalizes the numbers and column widths of a text.
func shape(text string) string {
	return strings.TrimSpace(widths.ReplaceAllString(numbers.ReplaceAllString(text, "0"), " "))
}

// asShown reports whether a command's output matches what the manual shows.
func asShown(said, shown string) bool {
	if answer := strings.TrimSpace(shown); numbers.FindString(answer) == answer { // a number alone is the answer itself
		return strings.TrimSpace(said) == answer
	}
	var parts []string
	for part := range strings.SplitSeq(shape(shown), "…") {
		parts = append(parts, regexp.QuoteMeta(strings.TrimSpace(part)))
	}
	return regexp.MustCompile(`(?s)^\s*` + strings.Join(parts, `.*`) + `\s*$`).MatchString(shape(said))
}

func TestWhatIsShownIsCompared(t *testing.T) {
	for _, c := range []struct {
		said, shown string
		want        bool
	}{
		{"| pg1 | Leader |  1 |\n", "| pg1 | Leader | 12 |\n", true},
		{"| pg2 | Leader |  1 |\n", "| pg1 | Leader | 12 |\n", true}, // numbers in names are numbers
		{"| pg1 | Replica |  1 |\n", "| pg1 | Leader | 12 |\n", false},
		{"one\ntwo\nthree\n", "one\n…\nthree\n", true},
		{"one\ntwo\n", "one\n…\nthree\n", false},
		{"", "one\n", false},
		{"0\n", "1\n", false},
		{"1\n", "1\n", true},
	} {
		if got := asShown(c.said, c.shown); got != c.want {
			t.Errorf("%q, shown as %q: %v", c.said, c.shown, got)
		}
	}
}

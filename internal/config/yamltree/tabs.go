package yamltree

import (
	"bytes"
	"fmt"
)

// tabProblem finds the first line that is indented with a tab, the most common reason
// why a configuration copied from an editor or a web page can't be read. It is called
// only when the parser refused the text, so tabs inside block scalars do no harm.
func (s Schema) tabProblem(source string, text []byte) (Problem, bool) {
	first, column, count := 0, 0, 0
	for i, line := range bytes.Split(text, []byte("\n")) {
		body := bytes.TrimLeft(line, " \t\r")
		indent := line[:len(line)-len(body)]
		if len(body) == 0 {
			continue
		}
		if at := bytes.IndexByte(indent, '\t'); at >= 0 {
			count++
			if first == 0 {
				first, column = i+1, at+1
			}
		}
	}
	if first == 0 {
		return Problem{}, false
	}
	message := "a tab in the indentation: YAML indents with blanks only"
	if count > 1 {
		message = fmt.Sprintf("a tab in the indentation, in %d lines, of which this is the first: YAML indents with blanks only", count)
	}
	return unreadableAt(Pos{source, first, column}, message, s.tabHint(text)), true
}

// tabHint finds the tab width with which the file can be parsed and most keys are in the right section. Lines that are
// indented with spaces fit only one width.
func (s Schema) tabHint(text []byte) string {
	best, fewest := 0, 0
	for _, width := range []int{2, 4, 8, 3} {
		if !small(text) {
			break
		}
		t, _ := Parse("", ExpandTabs(text, width), s)
		if t == nil || t.Kind != Map {
			continue
		}
		mistakes := 0
		if s.Mistakes != nil {
			mistakes = s.Mistakes(t)
		}
		if best == 0 || mistakes < fewest {
			best, fewest = width, mistakes
		}
	}
	if best == 0 {
		return "replace them by blanks, so that each line begins where its neighbours do"
	}
	return fmt.Sprintf(
		"replace them by blanks (`expand -i -t %d FILE`), then check that nested keys stand deeper than the key they belong to", best)
}

// ExpandTabs does what expand -i does.
func ExpandTabs(text []byte, width int) []byte {
	var out []byte
	for _, line := range bytes.SplitAfter(text, []byte("\n")) {
		column, i := 0, 0
		for ; i < len(line) && (line[i] == ' ' || line[i] == '\t'); i++ {
			column++
			for line[i] == '\t' && column%width != 0 {
				column++
			}
		}
		out = append(append(out, bytes.Repeat([]byte(" "), column)...), line[i:]...)
	}
	return out
}

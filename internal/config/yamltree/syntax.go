package yamltree

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// The bounds of locate: how many lines a quote or bracket may stay open before it counts
// as never closed, and how often to start over after one that was closed.
const (
	openLines    = 40
	locateRounds = 20
)

// syntaxProblem turns the parser's error into a sentence that has a line, a column and
// what to do. The parser's own line is where the enclosing block began, which in a
// configuration is often a screen away from the mistake, so the place is found again.
func syntaxProblem(source string, text []byte, err error, schema Schema) Problem {
	if p, ok := encodingProblem(source, text); ok {
		return p
	}
	for _, known := range []func(string, []byte) (Problem, bool){fenceProblem, templateProblem, schema.tabProblem, strayBlank} {
		if p, ok := known(source, head(text)); ok {
			return p
		}
	}
	reason, hint := explain(err)
	if !small(text) {
		line := 0
		_, _ = fmt.Sscanf(err.Error(), "yaml: line %d:", &line) // some errors have no line
		return unreadableAt(Pos{Source: source, Line: line}, reason, hint)
	}
	line, column := locate(text)
	if p, ok := schema.missingBlank(source, text, line); ok {
		return p
	}
	return unreadableAt(Pos{source, line, column}, reason, hint)
}

// head is the part of a text in which the usual mistakes are looked for. The head of a text that isn't small isn't either.
func head(text []byte) []byte { return text[:min(len(text), maxDiagnosed+1)] }

// small reports whether a text may be parsed dozens of times.
func small(text []byte) bool {
	values, _ := countValues(head(text), maxDiagnosedValues)
	return len(text) <= maxDiagnosed && values <= maxDiagnosedValues
}

func encodingProblem(source string, text []byte) (Problem, bool) {
	if utf8.Valid(text) {
		return Problem{}, false
	}
	line, column := 1, 1
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		if r == utf8.RuneError && size == 1 {
			break
		}
		column++
		if r == '\n' {
			line, column = line+1, 1
		}
		text = text[size:]
	}
	return unreadableAt(Pos{source, line, column}, "a byte that isn't UTF-8 text",
		"save the file as UTF-8; if it is in Latin-1: `iconv -f LATIN1 -t UTF-8 FILE`"), true
}

// locate finds the line with the error: the text up to the previous line can be parsed, and no longer prefix can. The
// column is that of the line's first character.
//
// A prefix also fails while a quote or bracket is open. The binary search may therefore stop at one that is closed a
// few lines later, and then restarts after it.
func locate(text []byte) (line, column int) {
	lines := bytes.SplitAfter(text, []byte("\n"))
	ends := make([]int, len(lines)+1) // ends[n] is the length of the first n lines
	for i, l := range lines {
		ends[i+1] = ends[i] + len(l)
	}
	fails := func(n int) bool {
		_, err := decodeDocument(text[:ends[n]])
		return err != nil
	}
	good, bad := 0, len(lines) // the first good lines can be read, the first bad ones can't
	for range locateRounds {
		low, high := good, bad
		for high-low > 1 {
			if middle := (low + high) / 2; fails(middle) {
				high = middle
			} else {
				low = middle
			}
		}
		good = low
		closed := 0
		for n := high + 1; n < bad && n <= high+openLines && closed == 0; n++ {
			if !fails(n) {
				closed = n
			}
		}
		if closed == 0 {
			break
		}
		good = closed
	}
	body := bytes.TrimLeft(lines[good], " \t")
	return good + 1, len(lines[good]) - len(body) + 1
}

// explanations translate the parser's words, matched in order.
var explanations = []struct{ has, reason, hint string }{
	{
		"mapping values are not allowed", "a `key: value` can't stand here",
		"align the line with its neighbours, or quote the value if it contains a colon followed by a blank",
	},
	{
		"did not find expected key", "the line doesn't fit into the mapping around it",
		"align it with the keys it belongs to; a list item needs `- ` and a key needs a colon",
	},
	{
		"did not find expected '-' indicator", "the line doesn't fit into the list around it",
		"begin it with `- ` at the depth of the other items",
	},
	{"block sequence entries are not allowed", "a list item can't stand here", "put the list on the lines below its key"},
	{"could not find expected ':'", "the line has no colon after its key", "write `key: value`, or quote the text"},
	{
		"cannot start any token", "a value begins with a character that YAML reserves",
		"put the value in quotes (characters such as @ ` % need them)",
	},
	{"unexpected end of stream", "a quote that is opened here is never closed", "close it, or double it inside the text"},
	{"unknown escape character", "an unknown \\ sequence inside double quotes", "use single quotes, or double the backslash"},
	{"expected ',' or ']'", "a [ list is never closed", "close it with ]"},
	{"expected ',' or '}'", "a { mapping is never closed", "close it with }"},
	{"unknown anchor", "an alias (*name) without an anchor (&name) before it", "quote the value if it isn't an alias"},
	{"did not find expected alphabetic", "a value begins with * or & and is no alias", "put the value in quotes"},
	{"control characters", "a control character", "remove it"},
	{"exceeded max depth", "too many levels of nesting", "flatten the value"},
}

func explain(err error) (reason, hint string) {
	if errors.Is(err, errSecondDocument) {
		return "a second YAML document begins here", "remove the --- line; a configuration is one document"
	}
	text := err.Error()
	for _, e := range explanations {
		if strings.Contains(text, e.has) {
			return e.reason, e.hint
		}
	}
	return "not readable as YAML (" + strings.TrimPrefix(text, "yaml: ") + ")", "compare the line with its neighbours"
}

package yamltree

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// hints say what to do about the parser's messages that name no remedy. The first match counts.
var hints = []struct{ has, hint string }{
	{"tab character", "indent with spaces, not tabs"},
	{"cannot start any token", "indent with spaces, not tabs, and quote a value that begins with @, ` or %"},
	{"mapping values", "check the indentation, that a plain space follows each colon, and that each quote and bracket is closed, " +
		"also above; quote a value that has a colon"},
	{crampedComment, "put a space before the #"},
	{"URI", "quote a value that begins with !"},
	{"tag", "quote a value that begins with !"},
	{"escape", "use single quotes, or double the backslash"},
	{"anchor", "quote a value that begins with * or &"},
	{"", "check the indentation, quotes and brackets here and in the lines above"},
}

// syntaxProblem describes the parser's error. It repeats nothing of the text, which may be a password.
func syntaxProblem(source string, text []byte, err error) Problem {
	e, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		e = &yaml.LoadError{Message: err.Error()}
	}
	at, cause := Pos{source, e.Mark.Line, e.Mark.Column}, e.Message
	switch {
	case e.Stage == yaml.ReaderStage: // its mark has only an offset in bytes
		at.Line, at.Column = bytes.Count(text[:min(e.Mark.Index, len(text))], []byte("\n"))+1, 1
		cause, _, _ = strings.Cut(cause, " (value")
		return unreadableAt(at, "not readable as YAML: "+cause, "save the file as UTF-8 text")
	case strings.HasSuffix(e.ContextMsg, "simple key"): // the parser misses a colon only in the next line
		at.Line, at.Column = e.ContextMark.Line, e.ContextMark.Column
	case strings.HasPrefix(cause, "unknown anchor"):
		cause = "an alias without an anchor"
	case strings.HasSuffix(cause, "in a YAML tag"):
		cause = "an invalid tag"
	}
	if e.ContextMsg != "" && e.ContextMark.Line > 0 && e.ContextMark.Line != at.Line {
		cause += fmt.Sprintf(" (%s that begins in line %d)", e.ContextMsg, e.ContextMark.Line)
	}
	i := 0
	for !strings.Contains(e.Message, hints[i].has) {
		i++
	}
	return unreadableAt(at, "not readable as YAML: "+cause, hints[i].hint)
}

const crampedComment = "comment without preceding whitespace"

// SpaceComments puts a space before each comment that directly follows a quote or a bracket. Patroni reads such a file, and
// the library does not. Each comment costs a pass, so the work is limited.
func SpaceComments(text []byte) []byte {
	for work := 0; work < 4*MaxBytes; work += len(text) {
		e, ok := errors.AsType[*yaml.LoadError](yaml.Unmarshal(text, new(yaml.Node)))
		lines := bytes.SplitAfter(bytes.TrimPrefix(text, []byte("\ufeff")), []byte("\n"))
		if !ok || !strings.Contains(e.Message, crampedComment) || e.Mark.Line > len(lines) {
			break
		}
		line, at := bytes.Runes(lines[e.Mark.Line-1]), e.Mark.Column-1
		if !utf8.Valid(text) || at >= len(line) || line[at] != '#' {
			break
		}
		lines[e.Mark.Line-1] = []byte(string(slices.Insert(line, at, ' ')))
		text = bytes.Join(lines, nil)
	}
	return text
}

// likeBlank reports whether a character looks like a space, or is invisible, but is a letter to YAML. Such characters
// come from web pages and word processors.
func likeBlank(r rune) bool {
	return r != ' ' && unicode.Is(unicode.Zs, r) || r == '\u200b' || r == '\u2060' || r == '\ufeff'
}

// oddText reports characters in an unquoted word that are certainly unintended.
func oddText(s string) (message, hint string) {
	if i := strings.IndexFunc(s, likeBlank); i >= 0 {
		r, _ := utf8.DecodeRuneInString(s[i:])
		name := "an invisible character"
		if strings.ContainsRune("\u00a0\u202f\u2007", r) {
			name = "a no-break space"
		}
		return fmt.Sprintf("this text contains %s (U+%04X)", name, r),
			"replace it by an ordinary blank; it looks the same, and often comes with text from a web page"
	}
	first, _ := utf8.DecodeRuneInString(s)
	last, _ := utf8.DecodeLastRuneInString(s)
	if strings.ContainsRune("“”„«»‘’‚", first) && strings.ContainsRune("“”„«»‘’‚", last) && len(s) > 3 {
		return "this text stands in typographic quotes, which belong to it", `write "…" or '…'`
	}
	return "", ""
}

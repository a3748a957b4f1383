package yamltree

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// PlainText returns a file's text in UTF-8 and with line feeds, whatever editor saved it.
// A text in another encoding stays as it is, for encodingProblem to name.
func PlainText(text []byte) []byte {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(text, []byte{0xff, 0xfe}), len(text) > 1 && text[0] != 0 && text[1] == 0:
		order = binary.LittleEndian
	case bytes.HasPrefix(text, []byte{0xfe, 0xff}), len(text) > 1 && text[0] == 0 && text[1] != 0:
		order = binary.BigEndian
	}
	if order != nil {
		units := make([]uint16, len(text)/2)
		for i := range units {
			units[i] = order.Uint16(text[2*i:])
		}
		text = []byte(string(utf16.Decode(units)))
	}
	text = bytes.TrimPrefix(text, []byte("\ufeff"))
	if bytes.IndexByte(text, '\r') < 0 {
		return text
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	return bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
}

// likeBlank reports whether a character looks like a space, or is invisible, but is a letter to YAML. Such characters
// come from web pages and word processors.
func likeBlank(r rune) bool {
	return r != ' ' && unicode.Is(unicode.Zs, r) || r == '\u200b' || r == '\u2060' || r == '\ufeff'
}

// blankName names such a character the way an operator can search for it.
func blankName(r rune) string {
	switch r {
	case '\u00a0', '\u202f', '\u2007':
		return fmt.Sprintf("a no-break space (U+%04X)", r)
	}
	return fmt.Sprintf("an invisible character (U+%04X)", r)
}

const blankHint = "replace it by an ordinary blank; it looks the same, and often comes with text from a web page"

// strayBlank finds the first such character where YAML needs a blank: in an indentation,
// after a colon or after the dash of a list.
func strayBlank(source string, text []byte) (Problem, bool) {
	for i, line := range strings.Split(string(text), "\n") {
		indent := len(line) - len(strings.TrimLeft(line, " \t-"))
		for at, r := range line {
			if likeBlank(r) && (at == indent || line[at-1] == ':') {
				return unreadableAt(Pos{source, i + 1, utf8.RuneCountInString(line[:at]) + 1}, blankName(r)+" where YAML needs a blank",
					blankHint), true
			}
			if r == '#' || r == '"' || r == '\'' {
				break
			}
		}
	}
	return Problem{}, false
}

// fenceProblem finds a Markdown code fence that was copied with the text.
func fenceProblem(source string, text []byte) (Problem, bool) {
	for i, line := range strings.Split(string(text), "\n") {
		if mark := strings.TrimSpace(line); strings.HasPrefix(mark, "```") || strings.HasPrefix(mark, "~~~") {
			return unreadableAt(Pos{source, i + 1, 1}, "a code fence from the page that the text was copied from",
				"remove the lines that begin with "+mark[:3]), true
		}
	}
	return Problem{}, false
}

var (
	templateMark = regexp.MustCompile(`^[^#'"]*(\{\{|\{%|<%|<no value>)`)
	keyWithout   = regexp.MustCompile(`^[ -]*([a-z_0-9]+):[^\s/:]`)
	dashWithout  = regexp.MustCompile(`^ *-[A-Za-z'"{]`)
)

// templateProblem finds an unexpanded template placeholder. YAML reads it as a mapping used as a key, which no
// configuration has.
func templateProblem(source string, text []byte) (Problem, bool) {
	for i, line := range strings.Split(string(text), "\n") {
		if at := templateMark.FindStringSubmatchIndex(line); at != nil {
			return unreadableAt(Pos{source, i + 1, utf8.RuneCountInString(line[:at[2]]) + 1}, "an unexpanded template placeholder",
				"use the file that your tool generated from the template"), true
		}
	}
	return Problem{}, false
}

// missingBlank finds a colon or a list's dash without a space after it, in the lines before the parse error. YAML reads
// such lines as one scalar.
func (s Schema) missingBlank(source string, text []byte, failed int) (Problem, bool) {
	lines := strings.Split(string(text), "\n")
	found := Problem{}
	for i := min(failed, len(lines)) - 1; i >= 0; i-- {
		line, message := lines[i], ""
		if key := keyWithout.FindStringSubmatch(line); key != nil && s.IsKey != nil && s.IsKey(key[1]) {
			message = "no blank after the colon of `" + key[1] + ":`"
		} else if dashWithout.MatchString(line) {
			message = "no blank after the dash"
		}
		if message != "" {
			found = unreadableAt(Pos{source, i + 1, 1}, message, "write one: YAML needs it")
		} else if i < failed-1 {
			break
		}
	}
	return found, found.Message != ""
}

// oddText reports characters in an unquoted word that are certainly unintended.
func oddText(s string) (message, hint string) {
	if i := strings.IndexFunc(s, likeBlank); i >= 0 {
		r, _ := utf8.DecodeRuneInString(s[i:])
		return "this text contains " + blankName(r), blankHint
	}
	first, _ := utf8.DecodeRuneInString(s)
	last, _ := utf8.DecodeLastRuneInString(s)
	if strings.ContainsRune("“”„«»‘’‚", first) && strings.ContainsRune("“”„«»‘’‚", last) && len(s) > 3 {
		return "this text stands in typographic quotes, which belong to it", `write "…" or '…'`
	}
	return "", ""
}

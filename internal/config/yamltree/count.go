package yamltree

import "bytes"

// countValues counts the items of lists and the pairs of mappings in a YAML text, until there are more than limit. The
// parser can't be told to stop, and takes 400 bytes for each value, so this runs first. It may count too few, for example
// for aliases. It never counts too many in a text that the parser accepts.
func countValues(text []byte, limit int) (count, line int) {
	c := counter{text: text, parent: -1, column: -1}
	for c.at < len(text) && c.count <= limit {
		c.token()
	}
	return c.count, bytes.Count(text[:min(c.at, len(text))], []byte("\n")) + 1
}

type counter struct {
	text      []byte
	at, count int
	lineStart int
	flow      int  // how many brackets are open
	due       bool // within brackets: the next token begins an item
	parent    int  // the column of the last key or dash; a scalar goes on in the lines that are indented deeper
	column    int  // where the current key or value began in this line; -1: none has
}

// blank reports whether a blank, or the end of the line or text, is at an offset.
func (c *counter) blank(at int) bool {
	return at >= len(c.text) || c.text[at] == ' ' || c.text[at] == '\t' || c.text[at] == '\n'
}

func (c *counter) marker(at int) bool {
	return (bytes.HasPrefix(c.text[at:], []byte("---")) || bytes.HasPrefix(c.text[at:], []byte("..."))) && c.blank(at+3)
}

func (c *counter) token() {
	switch b := c.text[c.at]; {
	case b == '\n':
		c.at++
		c.lineStart, c.column = c.at, -1
	case b == ' ' || b == '\t':
		c.at++
	case b == '#':
		c.toLineEnd()
	case c.at == c.lineStart && c.marker(c.at):
		c.at, c.parent = c.at+3, -1
		c.count++
	case c.flow > 0 && (b == ']' || b == '}'):
		c.at, c.flow, c.due = c.at+1, c.flow-1, false
	case c.flow > 0 && b == ',':
		c.at, c.due = c.at+1, true
	case c.flow == 0 && (b == '-' || b == '?' || b == ':') && c.blank(c.at+1):
		if b != ':' || c.column >= 0 { // a colon without a key belongs to a question mark
			c.count++
		}
		c.parent = c.column
		if c.column < 0 {
			c.parent = c.at - c.lineStart
		}
		c.at, c.column = c.at+1, -1
	default:
		c.content(b)
	}
}

// content skips a scalar, an anchor, a tag or an opening bracket.
func (c *counter) content(b byte) {
	if c.due {
		c.count++
	}
	c.due = false
	if c.column < 0 {
		c.column = c.at - c.lineStart
	}
	c.at++
	switch {
	case b == '[' || b == '{':
		c.flow, c.due = c.flow+1, true
	case b == '"' || b == '\'':
		for ; c.at < len(c.text) && c.text[c.at] != b; c.at++ {
			if b == '"' && c.text[c.at] == '\\' {
				c.at++
			}
		}
		c.at++
	case b == '!' || b == '&' || b == '*':
		for !c.blank(c.at) && (b == '!' || !c.endsPlain()) {
			c.at++
		}
	case b == '|' || b == '>':
		c.skipDeeperLines()
	case c.flow > 0 && (b == ':' || b == '?'):
	default:
		for c.at < len(c.text) && !c.endsPlain() {
			c.at++
		}
		if c.flow == 0 && c.at < len(c.text) && c.text[c.at] == '\n' {
			c.skipDeeperLines()
		}
	}
}

// endsPlain reports whether a scalar without quotes ends here, or its first line does.
func (c *counter) endsPlain() bool {
	switch c.text[c.at] {
	case ':':
		return c.blank(c.at + 1)
	case '#':
		return c.blank(c.at - 1)
	case ',', '[', ']', '{', '}':
		return c.flow > 0
	case '\n':
		return c.flow == 0
	}
	return false
}

func (c *counter) toLineEnd() {
	for c.at < len(c.text) && c.text[c.at] != '\n' {
		c.at++
	}
}

// skipDeeperLines skips the rest of this line, and the following ones that belong to the same scalar.
func (c *counter) skipDeeperLines() {
	for c.toLineEnd(); c.at < len(c.text); c.toLineEnd() {
		start := c.at + 1
		first := start
		for first < len(c.text) && (c.text[first] == ' ' || c.text[first] == '\t') {
			first++
		}
		if !c.blank(first) && (first-start <= c.parent || c.marker(start)) {
			return
		}
		c.at = first
	}
}

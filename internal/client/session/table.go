package session

import (
	"strings"
	"unicode"

	"github.com/charmbracelet/x/ansi"
)

// Table prints rows in patronictl's layout. If any cell has several lines, a rule follows every row, to show where it
// ends.
type Table struct {
	// Title overlays the upper rule; empty: none.
	Title  string
	Header []string
	Right  []bool // columns aligned to the right, headers too
	Rows   [][]string
}

func (t Table) String() string {
	cells := make([][][]string, 0, len(t.Rows)+1) // row, column, line
	multiline := false
	for _, row := range append([][]string{t.Header}, t.Rows...) {
		var split [][]string
		for _, cell := range row {
			l := strings.Split(Printable(cell), "\n")
			multiline = multiline || len(l) > 1
			split = append(split, l)
		}
		cells = append(cells, split)
	}
	widths := make([]int, len(t.Header))
	for _, row := range cells {
		for col, cell := range row {
			for _, line := range cell {
				widths[col] = max(widths[col], ansi.StringWidth(line))
			}
		}
	}
	var b strings.Builder
	rule := ruleOf(widths)
	b.WriteString(overlay(rule, t.Title) + "\n")
	for i, row := range cells {
		t.writeRow(&b, row, widths)
		if i == 0 || multiline || i == len(cells)-1 {
			b.WriteString(rule + "\n")
		}
	}
	if len(t.Rows) == 0 {
		b.WriteString(rule + "\n")
	}
	return b.String()
}

func (t Table) writeRow(b *strings.Builder, row [][]string, widths []int) {
	height := 1
	for _, cell := range row {
		height = max(height, len(cell))
	}
	for line := range height {
		for col, cell := range row {
			text := ""
			if line < len(cell) {
				text = cell[line]
			}
			pad := strings.Repeat(" ", widths[col]-ansi.StringWidth(text))
			if t.Right[col] {
				b.WriteString("| " + pad + text + " ")
			} else {
				b.WriteString("| " + text + pad + " ")
			}
		}
		b.WriteString("|\n")
	}
}

func ruleOf(widths []int) string {
	var b strings.Builder
	for _, w := range widths {
		b.WriteString("+" + strings.Repeat("-", w+2))
	}
	return b.String() + "+"
}

// overlay puts the title over the rule, from its second column on, and cuts it at the
// last but one.
func overlay(rule, title string) string {
	if title == "" {
		return rule
	}
	title = ansi.Truncate(" "+Printable(title)+" ", len(rule)-2, "")
	return rule[:1] + title + rule[1+ansi.StringWidth(title):]
}

// Printable replaces control characters other than line breaks, and those that reorder the text after them. Names, tags and
// statements come from others, and must not be able to control the terminal.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r != '\n' && unicode.IsControl(r) || r >= '\u202a' && unicode.Is(unicode.Bidi_Control, r) {
			return '?'
		}
		return r
	}, s)
}

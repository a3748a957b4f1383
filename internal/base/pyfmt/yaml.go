package pyfmt

import (
	"strings"

	"github.com/pgregent/regent/internal/base/pyjson"
)

// width is where lines are folded.
const width = 200

// YAML is the value in block style, keys sorted, ending with a line break.
func YAML(v pyjson.Value) string {
	w := &writer{}
	w.node(v, 0)
	w.out.WriteByte('\n')
	return w.out.String()
}

// Ordered is YAML with the keys in the order in which they were set.
func Ordered(v pyjson.Value) string {
	w := &writer{ordered: true}
	w.node(v, 0)
	w.out.WriteByte('\n')
	return w.out.String()
}

// Flow is the value in flow style, keys sorted, without a line break at the end.
func Flow(v pyjson.Value) string {
	w := &writer{flow: true}
	w.node(v, 2)
	return w.out.String()
}

// writer counts columns in runes, because the width is in characters.
type writer struct {
	out    strings.Builder
	column int
	flow   bool
	// ordered keeps the keys in insertion order.
	ordered bool
}

func (w *writer) sort(v pyjson.Value) pyjson.Value {
	if w.ordered {
		return v
	}
	return v.Sorted()
}

func (w *writer) write(s string) {
	w.out.WriteString(s)
	w.column += len([]rune(s))
}

func (w *writer) newline(indent int) {
	w.out.WriteString("\n" + strings.Repeat(" ", indent))
	w.column = indent
}

// node writes a value where the cursor is. indent is that of the collection that v is,
// or, for a scalar, of its continuation lines.
func (w *writer) node(v pyjson.Value, indent int) {
	switch {
	case v.IsObject() && w.flow:
		w.flowItems("{", "}", w.sort(v), indent)
	case v.Kind() == pyjson.KindList && w.flow:
		w.flowItems("[", "]", v, indent)
	case v.IsObject() && len(v.Keys()) == 0:
		w.write("{}")
	case v.Kind() == pyjson.KindList && len(v.Items()) == 0:
		w.write("[]")
	case v.IsObject():
		w.mapping(w.sort(v), indent)
	case v.Kind() == pyjson.KindList:
		w.sequence(v, indent)
	case v.IsString():
		w.text(v.Text(), indent, false)
	case v.Kind() == pyjson.KindNumber && !strings.Contains(v.Text(), "."):
		// A float needs a point to be read as one.
		w.write(strings.Replace(v.Text(), "e", ".0e", 1))
	default:
		w.write(v.JSON())
	}
}

func (w *writer) mapping(v pyjson.Value, indent int) {
	for i, key := range v.Keys() {
		if i > 0 {
			w.newline(indent)
		}
		w.text(key, indent, true)
		w.write(":")
		item := v.Items()[i]
		switch {
		case item.IsObject() && len(item.Keys()) > 0:
			w.newline(indent + 2)
			w.mapping(w.sort(item), indent+2)
		case item.Kind() == pyjson.KindList && len(item.Items()) > 0:
			w.newline(indent) // a list stands at the column of its key
			w.sequence(item, indent)
		default:
			w.write(" ")
			w.node(item, indent+2)
		}
	}
}

func (w *writer) sequence(v pyjson.Value, indent int) {
	for i, item := range v.Items() {
		if i > 0 {
			w.newline(indent)
		}
		w.write("- ")
		w.node(item, indent+2)
	}
}

func (w *writer) flowItems(left, right string, v pyjson.Value, indent int) {
	w.write(left)
	for i, item := range v.Items() {
		if i > 0 {
			w.write(",")
		}
		switch {
		case w.column > width:
			w.newline(indent)
		case i > 0:
			w.write(" ")
		}
		if v.IsObject() {
			w.text(v.Keys()[i], indent, true)
			w.write(": ")
		}
		w.node(item, indent+2)
	}
	w.write(right)
}

// text writes a string in the simplest style that reads back as the same string. A key
// is never folded.
func (w *writer) text(s string, indent int, key bool) {
	a := analyse(s)
	plain := a.blockPlain
	if w.flow {
		plain = a.flowPlain
	}
	switch {
	case plain && !plainMeans(s):
		w.plain([]rune(s), indent, key)
	case a.single && !(key && a.multiline):
		w.single([]rune(s), indent, key)
	default:
		w.double([]rune(s), indent, key)
	}
}

package pyjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"unicode/utf8"
)

// Limits bound what Parse accepts. Zero means no limit.
type Limits struct {
	// Depth bounds nesting.
	Depth int
}

// StoredDepth is the nesting up to which a value of the store is read. Python's default limit on recursion is the same.
const StoredDepth = 1000

// ErrTooDeep is the error for a value that exceeds the Limits.
var ErrTooDeep = errors.New("nested too deeply")

// TrailingError means that something follows a complete value.
type TrailingError struct {
	// Offset is how many bytes had been read when that was found.
	Offset int64
}

func (TrailingError) Error() string { return "text after the value" }

// Size is how large a JSON text is.
type Size struct {
	Bytes int
	// Keys is the most that one object has. A repeated key counts each time.
	Keys int
	// Depth is the most lists and objects that one value is inside.
	Depth int
}

// Measure returns the size of a text without building its values, so that a caller can refuse it cheaply. The text need
// not be valid.
func Measure(data []byte) Size {
	size := Size{Bytes: len(data)}
	var keys []int32 // of each open list and object
	due := true      // the next token begins a value, or a key with its value
	for i := 0; i < len(data); i++ {
		c := data[i]
		switch c {
		case ' ', '\t', '\r', '\n':
			continue
		case ']', '}':
			keys, due = keys[:max(len(keys)-1, 0)], false
			continue
		}
		if due {
			size.Depth = max(size.Depth, len(keys))
		}
		due = c == ',' || c == '[' || c == '{'
		switch {
		case c == '[' || c == '{':
			keys = append(keys, 0)
		case c == ':' && len(keys) > 0:
			keys[len(keys)-1]++
			size.Keys = max(size.Keys, int(keys[len(keys)-1]))
		case c == '"':
			i = closingQuote(data, i)
		}
	}
	return size
}

// closingQuote returns where the string that begins at open ends. That is past the text's end if it is never closed.
func closingQuote[T string | []byte](text T, open int) int {
	i := open + 1
	for ; i < len(text) && text[i] != '"'; i++ {
		if text[i] == '\\' {
			i++
		}
	}
	return i
}

// Parse reads exactly one JSON value. A repeated key keeps its first place and its last value, as in Python.
func Parse(data []byte, limits Limits) (Value, error) {
	if limits.Depth > 0 && Measure(data).Depth > limits.Depth {
		return Value{}, ErrTooDeep
	}
	if json.Valid(data) {
		p := parser{rest: string(data)}
		return p.value(), nil
	}
	in := json.NewDecoder(bytes.NewReader(data))
	if err := in.Decode(new(json.RawMessage)); err != nil {
		return Value{}, err
	}
	_, _ = in.Token() // whatever it is, it should not be there
	return Value{}, TrailingError{in.InputOffset()}
}

// parser takes valid JSON apart. It is several times faster than the tokens of json.Decoder.
type parser struct{ rest string }

// peek skips to the next value, key or closing bracket, and returns its first byte.
func (p *parser) peek() byte {
	for p.rest[0] <= ' ' || p.rest[0] == ',' || p.rest[0] == ':' {
		p.rest = p.rest[1:]
	}
	return p.rest[0]
}

func (p *parser) take(n int) (taken string) {
	taken, p.rest = p.rest[:n], p.rest[n:]
	return taken
}

func (p *parser) value() Value {
	switch p.peek() {
	case '[':
		return p.list()
	case '{':
		return p.object()
	case '"':
		return String(p.text())
	}
	n := 0
	for n < len(p.rest) && p.rest[n] > ' ' && p.rest[n] != ',' && p.rest[n] != ']' && p.rest[n] != '}' {
		n++
	}
	switch word := p.take(n); word {
	case "null":
		return Value{}
	case "true", "false":
		return Bool(word == "true")
	default:
		return Number(word)
	}
}

func (p *parser) text() string {
	quoted := p.take(closingQuote(p.rest, 0) + 1)
	if !strings.Contains(quoted, `\`) && utf8.ValidString(quoted) {
		return quoted[1 : len(quoted)-1]
	}
	var text string
	_ = json.Unmarshal([]byte(quoted), &text) // it is valid
	return text
}

func (p *parser) list() Value {
	v := List()
	for p.take(1); p.peek() != ']'; {
		v.Append(p.value())
	}
	p.take(1)
	return v
}

func (p *parser) object() Value {
	v := Object()
	places := map[string]int{} // Set searches the keys, which would take quadratic time
	for p.take(1); p.peek() != '}'; {
		key, item := p.text(), p.value()
		if at, repeated := places[key]; repeated {
			v.items[at] = item
			continue
		}
		places[key] = len(v.keys)
		v.Add(key, item)
	}
	p.take(1)
	return v
}

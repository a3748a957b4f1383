package pyjson

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
)

// MaxDepth is the nesting up to which a value is read. Python's default limit on recursion is the same.
const MaxDepth = 1000

var errTooDeep = fmt.Errorf("more than %d levels of nesting", MaxDepth)

// newDecoder accepts repeated keys and lone surrogates, because Python does. A lone surrogate is read as U+FFFD.
func newDecoder(data []byte) *jsontext.Decoder {
	return jsontext.NewDecoder(bytes.NewReader(data), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

// Parse reads exactly one JSON value. A repeated key keeps its first place and its last value, as in Python.
func Parse(data []byte) (Value, error) {
	in := newDecoder(data)
	v, err := read(in)
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok { // its own text has the path, which can be of any length
		return Value{}, fmt.Errorf("%w at byte %d", syntax.Err, syntax.ByteOffset)
	} else if err != nil {
		return Value{}, err
	}
	end := in.InputOffset()
	if _, err := in.ReadToken(); !errors.Is(err, io.EOF) {
		return Value{}, fmt.Errorf("text after the JSON value at byte %d", end)
	}
	return v, nil
}

func read(in *jsontext.Decoder) (v Value, err error) {
	if in.StackDepth() > MaxDepth {
		return v, errTooDeep
	}
	token, err := in.ReadToken()
	if err != nil {
		return v, err
	}
	switch token.Kind() {
	case jsontext.KindTrue, jsontext.KindFalse:
		return Bool(token.Bool()), nil
	case jsontext.KindNumber:
		return Number(token.String()), nil
	case jsontext.KindString:
		return String(token.String()), nil
	case jsontext.KindBeginArray:
		for v = List(); in.PeekKind() != jsontext.KindEndArray; {
			item, err := read(in)
			if err != nil {
				return v, err
			}
			v.Append(item)
		}
	case jsontext.KindBeginObject:
		places := map[string]int{} // Set searches the keys, which would take quadratic time
		for v = Object(); in.PeekKind() != jsontext.KindEndObject; {
			key, err := read(in)
			if err != nil {
				return v, err
			}
			item, err := read(in)
			if err != nil {
				return v, err
			}
			if at, repeated := places[key.text]; repeated {
				v.items[at] = item
			} else {
				places[key.text] = len(v.keys)
				v.Add(key.text, item)
			}
		}
	default:
		return v, nil
	}
	_, err = in.ReadToken() // the closing bracket
	return v, err
}

// Size is how large a JSON text is.
type Size struct {
	Bytes int
	// Keys is the most that one object has. A repeated key counts each time.
	Keys int
	// Depth is the most lists and objects that one value is inside.
	Depth int
}

// Measure returns the size of a text without building its values, so that a caller can refuse it cheaply. Keys and Depth
// cover an invalid text up to its first error.
func Measure(data []byte) Size {
	size, in := Size{Bytes: len(data)}, newDecoder(data)
	for {
		depth := in.StackDepth()
		if _, err := in.ReadToken(); err != nil {
			return size
		}
		size.Depth = max(size.Depth, min(depth, in.StackDepth())) // a bracket is not inside itself
		if kind, tokens := in.StackIndex(in.StackDepth()); kind == jsontext.KindBeginObject {
			size.Keys = max(size.Keys, int(tokens/2))
		}
	}
}

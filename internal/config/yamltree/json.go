package yamltree

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pgregent/regent/internal/base/pyjson"
)

// ParseJSON reads one JSON value, keeping the order of keys and the spelling of numbers. A key given twice keeps its
// last value, as in Python. It reads all that the store can hold; see CheckSize for new input.
func ParseJSON(text []byte) (*Node, error) {
	v, err := pyjson.Parse(text)
	if err != nil {
		return nil, err
	}
	return fromJSON(v), nil
}

// CheckJSON says why text is not one JSON value, and where; nil: it is one. The REST API answers with these words.
func CheckJSON(text []byte) error {
	// With a space at the end, the offset is always that of the byte after the last good one.
	syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(append(slices.Clip(text), ' '), new(json.RawMessage)))
	if !ok {
		return nil
	}
	before, message := text, "unexpected end of JSON input"
	if syntax.Offset <= int64(len(text)) {
		before, message = text[:max(syntax.Offset-1, 0)], syntax.Error()
	}
	line := before[bytes.LastIndexByte(before, '\n')+1:]
	return fmt.Errorf("line %d, column %d: %s", bytes.Count(before, []byte("\n"))+1, utf8.RuneCount(line)+1, message)
}

func fromJSON(v pyjson.Value) *Node {
	switch v.Kind() {
	case pyjson.KindBool:
		return NewBool(v.Truthy(), Pos{})
	case pyjson.KindString:
		return NewString(v.Str(), Pos{})
	case pyjson.KindNumber:
		kind := Int
		if strings.ContainsAny(v.Text(), ".eE") {
			kind = Float
		}
		return &Node{Kind: kind, Text: v.Text(), Num: v.Text()}
	case pyjson.KindList:
		t := &Node{Kind: List, List: make([]*Node, 0, len(v.Items()))}
		for _, item := range v.Items() {
			t.List = append(t.List, fromJSON(item))
		}
		return t
	case pyjson.KindObject:
		t := NewMap(Pos{})
		for i, key := range v.Keys() {
			t.Set(key, Pos{}, fromJSON(v.Items()[i]))
		}
		return t
	default:
		return &Node{}
	}
}

// JSON writes the value as Patroni does: compact, keys in order, ASCII only. A nil Node is null.
func (t *Node) JSON() []byte { return toJSON(t).Compact() }

func toJSON(t *Node) pyjson.Value {
	switch {
	case t.IsNull():
		return pyjson.Value{}
	case t.Kind == Bool:
		return pyjson.Bool(t.Bool)
	case (t.Kind == Int || t.Kind == Float) && t.Num != "":
		return pyjson.Number(t.Num)
	case t.Kind == List:
		list := pyjson.List()
		for _, item := range t.List {
			list.Append(toJSON(item))
		}
		return list
	case t.Kind == Map:
		object := pyjson.Object()
		for _, e := range t.Keys {
			object.Add(e.Key, toJSON(e.Value))
		}
		return object
	default: // also .inf and .nan, which JSON lacks
		return pyjson.String(t.Text)
	}
}

package yamltree

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/pgregent/regent/internal/base/pyjson"
)

// ParseJSON reads one JSON value, keeping the order of keys and the spelling of numbers. A key given twice keeps its
// last value, as in Python. It reads all that the store can hold; see CheckSize for new input.
func ParseJSON(text []byte) (*Node, error) {
	v, err := pyjson.Parse(text, pyjson.Limits{Depth: pyjson.StoredDepth})
	var trailing pyjson.TrailingError
	switch {
	case errors.Is(err, pyjson.ErrTooDeep):
		return nil, fmt.Errorf("more than %d levels of nesting", pyjson.StoredDepth)
	case errors.As(err, &trailing):
		return nil, fmt.Errorf("text after the JSON value at byte %d", trailing.Offset)
	case err != nil:
		return nil, err
	}
	return fromJSON(v), nil
}

// CheckJSON says why text is not one JSON value, and where; nil: it is one.
func CheckJSON(text []byte) error {
	if json.Valid(text) {
		return nil
	}
	var syntax *json.SyntaxError
	// With a space at the end, the offset is always that of the byte after the last good one.
	if err := json.Unmarshal(append(text[:len(text):len(text)], ' '), new(json.RawMessage)); errors.As(err, &syntax) {
		if syntax.Offset > int64(len(text)) {
			return placed(text, "unexpected end of JSON input")
		}
		return placed(text[:max(syntax.Offset-1, 0)], syntax.Error())
	}
	return errors.New("it is not valid")
}

// placed is an error at the end of before.
func placed(before []byte, message string) error {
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

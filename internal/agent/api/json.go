package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/pgregent/regent/internal/base/pyjson"
)

// object writes a JSON mapping as Python's encoder does, because scripts grep and hash the output. Keys are in the
// order of the calls, a space follows each comma and colon, and the output is ASCII.
type object struct{ b []byte }

// raw adds a value that is encoded already.
func (o *object) raw(key string, value []byte) {
	if o.b == nil {
		o.b = append(make([]byte, 0, 256), '{')
	} else {
		o.b = append(o.b, ", "...)
	}
	o.b = pyjson.AppendString(o.b, key)
	o.b = append(o.b, ": "...)
	o.b = append(o.b, value...)
}

func (o *object) text(key, value string) {
	o.raw(key, nil)
	o.b = pyjson.AppendString(o.b, value)
}

// textIfAny leaves the key out if the value is empty.
func (o *object) textIfAny(key, value string) {
	if value != "" {
		o.text(key, value)
	}
}

// textOrNull adds null for an empty value.
func (o *object) textOrNull(key, value string) {
	if value == "" {
		o.raw(key, []byte("null"))
		return
	}
	o.text(key, value)
}

func (o *object) integer(key string, value int64)   { o.raw(key, strconv.AppendInt(nil, value, 10)) }
func (o *object) unsigned(key string, value uint64) { o.raw(key, strconv.AppendUint(nil, value, 10)) }
func (o *object) boolean(key string, value bool)    { o.raw(key, strconv.AppendBool(nil, value)) }
func (o *object) mapping(key string, value *object) { o.raw(key, value.bytes()) }
func (o *object) list(key string, values [][]byte) {
	o.raw(key, fmt.Appendf(nil, "[%s]", bytes.Join(values, []byte(", "))))
}
func (o *object) stored(key string, value json.RawMessage) {
	if spaced, err := respace(value); err == nil {
		o.raw(key, spaced)
	}
}

// flag adds true, or nothing at all.
func (o *object) flag(key string, on bool) {
	if on {
		o.boolean(key, true)
	}
}

// bytes ends the mapping.
func (o *object) bytes() []byte {
	if o.b == nil {
		return []byte("{}")
	}
	return append(o.b[:len(o.b):len(o.b)], '}')
}

// quote encodes a string.
func quote(s string) []byte { return pyjson.AppendString(nil, s) }

// respace rewrites a JSON value with Python's separators; the order of keys and the
// spelling of numbers stay.
func respace(raw []byte) ([]byte, error) {
	v, err := pyjson.Parse(raw)
	if err != nil {
		return nil, err
	}
	return v.Spaced(), nil
}

// field is a key of a request's body with its value.
type field struct {
	key   string
	value json.RawMessage
}

// fields are a request's body in the order in which it was written.
type fields []field

var errNoMapping = errors.New("the body is not a JSON mapping")

// readFields reads one JSON mapping and nothing after it. Of a repeated key the last
// value counts.
func readFields(body []byte) (fields, error) {
	v, err := pyjson.Parse(body)
	if err != nil || !v.IsObject() {
		return nil, errNoMapping
	}
	var out fields
	for i, item := range v.Items() {
		out = append(out, field{v.Keys()[i], item.Compact()})
	}
	return out, nil
}

// text returns a string field. Missing, null and empty are "" alike; ok is false for
// a value that isn't a string.
func (f fields) text(key string) (value string, ok bool) {
	for _, x := range f {
		if x.key == key {
			err := json.Unmarshal(x.value, &value) // null leaves it empty
			return value, err == nil
		}
	}
	return "", true
}

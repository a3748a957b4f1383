// Package pyjson reads and writes JSON as Python's json module does, so that Regent writes
// the same bytes as Patroni: objects keep the order of their keys, numbers keep their
// spelling, and the output is ASCII.
//
// The package is pure.
package pyjson

import (
	"slices"
	"strconv"
	"strings"
)

// Kind is the type of a Value.
type Kind uint8

// The types of JSON.
const (
	KindNull Kind = iota
	KindBool
	KindNumber
	KindString
	KindList
	KindObject
)

// Value is a JSON value. The zero Value is null. Copies of a list or an object share
// their items, so only the one who built or parsed a value may change it.
type Value struct {
	kind  Kind
	truth bool
	text  string   // a string's content, or a number's spelling
	keys  []string // of an object, parallel to items
	items []Value
}

// Bool is true or false.
func Bool(b bool) Value { return Value{kind: KindBool, truth: b} }

// Number is written with exactly this spelling, which must be valid JSON.
func Number(spelling string) Value { return Value{kind: KindNumber, text: spelling} }

// Int is an integer.
func Int(n int64) Value { return Number(strconv.FormatInt(n, 10)) }

// Uint is an unsigned integer.
func Uint(n uint64) Value { return Number(strconv.FormatUint(n, 10)) }

// String is a string.
func String(s string) Value { return Value{kind: KindString, text: s} }

// List is a list that owns these items.
func List(items ...Value) Value { return Value{kind: KindList, items: items} }

// Strings returns a list of strings.
func Strings[S ~string](texts []S) Value {
	list := List()
	for _, text := range texts {
		list.Append(String(string(text)))
	}
	return list
}

// Object is an object without keys.
func Object() Value { return Value{kind: KindObject} }

// Append adds an item at the end of a list.
func (v *Value) Append(item Value) { v.items = append(v.items, item) }

// Set adds a key at the end of an object, or replaces its value in place.
func (v *Value) Set(key string, item Value) {
	if i := slices.Index(v.keys, key); i >= 0 {
		v.items[i] = item
		return
	}
	v.Add(key, item)
}

// SetText sets a key to a string, unless that is empty.
func (v *Value) SetText(key, text string) {
	if text != "" {
		v.Set(key, String(text))
	}
}

// SetFlag sets a key to true, if the flag is on.
func (v *Value) SetFlag(key string, on bool) {
	if on {
		v.Set(key, Bool(true))
	}
}

// Add is Set for a key that the object is known to lack. It does not search the keys.
func (v *Value) Add(key string, item Value) {
	v.keys, v.items = append(v.keys, key), append(v.items, item)
}

// With is Set for chains of calls.
func (v *Value) With(key string, item Value) *Value {
	v.Set(key, item)
	return v
}

// Remove deletes a key of an object, if it is there.
func (v *Value) Remove(key string) {
	if i := slices.Index(v.keys, key); i >= 0 {
		v.keys = append(v.keys[:i:i], v.keys[i+1:]...)
		v.items = append(v.items[:i:i], v.items[i+1:]...)
	}
}

// Kind is the value's type.
func (v Value) Kind() Kind { return v.kind }

// IsNull reports whether the value is null, or isn't there.
func (v Value) IsNull() bool { return v.kind == KindNull }

// IsString reports whether the value is a string.
func (v Value) IsString() bool { return v.kind == KindString }

// IsObject reports whether the value is an object.
func (v Value) IsObject() bool { return v.kind == KindObject }

// Get returns the value of a key; null if there is none, or v is not an object.
func (v Value) Get(key string) Value {
	if i := slices.Index(v.keys, key); i >= 0 {
		return v.items[i]
	}
	return Value{}
}

// Has reports whether v is an object with this key, even if its value is null.
func (v Value) Has(key string) bool { return slices.Contains(v.keys, key) }

// Keys are those of an object, in order. The caller must not change them.
func (v Value) Keys() []string { return v.keys }

// Items are those of a list, or an object's values in the order of Keys. They are not a copy.
func (v Value) Items() []Value { return v.items }

// Sorted returns an object with its keys sorted. Nested objects stay as they are.
func (v Value) Sorted() Value {
	out := Value{kind: KindObject, keys: slices.Sorted(slices.Values(v.keys)), items: make([]Value, len(v.keys))}
	for i, key := range v.keys {
		at, _ := slices.BinarySearch(out.keys, key)
		out.items[at] = v.items[i]
	}
	return out
}

// Str returns a string's content, and "" for everything else.
func (v Value) Str() string {
	if v.kind != KindString {
		return ""
	}
	return v.text
}

// Text is a string's content, a number's spelling, and the JSON of everything else.
func (v Value) Text() string {
	if v.kind == KindString || v.kind == KindNumber {
		return v.text
	}
	return v.JSON()
}

// Uint64 reads a number that is spelled as an unsigned integer.
func (v Value) Uint64() (uint64, bool) {
	if v.kind != KindNumber {
		return 0, false
	}
	n, err := strconv.ParseUint(v.text, 10, 64)
	return n, err == nil
}

// Integer reads a whole number, or a string with a decimal integer.
func (v Value) Integer() (n int64, ok bool) {
	if v.kind != KindNumber && v.kind != KindString {
		return 0, false
	}
	s := strings.TrimSpace(v.text)
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		return n, true
	}
	// Other JSON writers may spell a whole number as a float.
	if f, err := strconv.ParseFloat(s, 64); err == nil && v.kind == KindNumber && f == float64(int64(f)) {
		return int64(f), true
	}
	return 0, false
}

// Truthy is Python's bool(v): false for null, false, zero and everything empty.
func (v Value) Truthy() bool {
	switch v.kind {
	case KindBool:
		return v.truth
	case KindNumber:
		f, err := strconv.ParseFloat(v.text, 64)
		return err != nil || f != 0
	case KindString:
		return v.text != ""
	default:
		return len(v.items) > 0
	}
}

// IsOn reads a flag as configurations spell it. Anything unknown is off.
func (v Value) IsOn() bool {
	return slices.Contains([]string{"on", "true", "yes", "1"}, strings.ToLower(v.Text()))
}

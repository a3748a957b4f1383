package yamltree

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/base/pyjson"
)

// JoinPath appends a key to a dotted path, which may be empty.
func JoinPath(parent, name string) string {
	if parent == "" {
		return name
	}
	return parent + "." + name
}

// Kind is the type of a value after YAML 1.1 or JSON resolution.
type Kind uint8

// The kinds. Those between Null and List are scalars.
const (
	Null Kind = iota
	Bool
	Int
	Float
	String
	List
	Map
)

// String names the kind the way a message to an operator does.
func (k Kind) String() string {
	switch k {
	case Null:
		return "nothing"
	case Bool:
		return "a boolean"
	case Int:
		return "an integer"
	case Float:
		return "a number"
	case String:
		return "a string"
	case List:
		return "a list"
	default:
		return "a mapping"
	}
}

// Pos is where a value was written. Source is a file's path, or the name of an
// environment variable, in which case Line is 0.
type Pos struct {
	Source       string
	Line, Column int
}

// Node is one value with its position. Mappings keep their order, because the initial content of /config must. Trees
// are shared, and are never modified after they were built. Code that merges trees copies them first.
type Node struct {
	Kind Kind
	Pos  Pos
	// Text of a scalar: as written in YAML, the literal of a JSON number, the
	// content of a string.
	Text string
	Bool bool
	// Num is the canonical JSON literal of an int or float; "" where JSON has none
	// (.inf, .nan).
	Num  string
	List []*Node
	// Keys must be added, renamed and removed by the methods, which keep places up to date.
	Keys []Entry
	// places finds the keys of a large mapping. A linear search for each would take quadratic time.
	places map[string]int
}

// manyKeys is the size from which a mapping has places.
const manyKeys = 32

// place returns the index of a key, or -1.
func (t *Node) place(key string) int {
	if t.places == nil {
		return slices.IndexFunc(t.Keys, func(e Entry) bool { return e.Key == key })
	}
	if i, ok := t.places[key]; ok {
		return i
	}
	return -1
}

func (t *Node) findPlaces() {
	t.places = nil
	if len(t.Keys) >= manyKeys {
		t.places = make(map[string]int, len(t.Keys))
		for i := range t.Keys {
			t.places[t.Keys[i].Key] = i
		}
	}
}

// Entry is one pair of a mapping. Keys are text, as written: `on:` is the key "on".
type Entry struct {
	Key   string
	Pos   Pos
	Value *Node
	// WrittenAs is the name in the file of a key that was renamed, or NotWritten. It is empty for other keys.
	WrittenAs string
}

// NotWritten as WrittenAs means that the file has no key at this level.
const NotWritten = "-"

// Get returns the value of a key, nil when the key or the mapping is absent.
func (t *Node) Get(key string) *Node {
	if t == nil || t.Kind != Map {
		return nil
	}
	if i := t.place(key); i >= 0 {
		return t.Keys[i].Value
	}
	return nil
}

// Entries returns the pairs of a mapping, and nil for any other value or an absent one.
func (t *Node) Entries() []Entry {
	if t == nil || t.Kind != Map {
		return nil
	}
	return t.Keys
}

// At follows a dotted path. Keys that contain dots can't be reached this way.
func (t *Node) At(path string) *Node {
	for key := range strings.SplitSeq(path, ".") {
		t = t.Get(key)
	}
	return t
}

// AsWritten returns a dotted path with the key names that the file uses.
func (t *Node) AsWritten(path string) string {
	out := ""
	for path != "" && t != nil && t.Kind == Map {
		name, rest, _ := strings.Cut(path, ".")
		i := t.place(name)
		if i < 0 {
			break
		}
		switch e := t.Keys[i]; e.WrittenAs {
		case "":
			out = JoinPath(out, name)
		case NotWritten:
		default:
			out = JoinPath(out, e.WrittenAs)
		}
		t, path = t.Keys[i].Value, rest
	}
	if path == "" {
		return out
	}
	return JoinPath(out, path)
}

// SetWrittenAs records that the file has another name for a key, or none.
func (t *Node) SetWrittenAs(key, old string) {
	if i := t.place(key); i >= 0 {
		t.Keys[i].WrittenAs = old
	}
}

// Rename gives a key a name that the mapping lacks, in place. The key keeps its position.
func (t *Node) Rename(old, name string) {
	if i := t.place(old); i >= 0 {
		t.Keys[i].Key, t.Keys[i].WrittenAs = name, old
		t.findPlaces()
	}
}

// KeyPos returns where a key was written, or where the mapping starts.
func (t *Node) KeyPos(key string) Pos {
	if t == nil {
		return Pos{}
	}
	if i := t.place(key); i >= 0 {
		return t.Keys[i].Pos
	}
	return t.Pos
}

// Set adds or replaces a key, in place: only for trees that the caller made.
func (t *Node) Set(key string, at Pos, val *Node) {
	if i := t.place(key); i >= 0 {
		t.Keys[i].Value, t.Keys[i].Pos = val, at
		return
	}
	t.Keys = append(t.Keys, Entry{Key: key, Pos: at, Value: val})
	if t.places == nil {
		t.findPlaces()
	} else {
		t.places[key] = len(t.Keys) - 1
	}
}

// Remove deletes a key, in place, and reports whether it was there.
func (t *Node) Remove(key string) bool {
	i := t.place(key)
	if i >= 0 {
		t.Keys = append(t.Keys[:i:i], t.Keys[i+1:]...)
		t.findPlaces()
	}
	return i >= 0
}

// Clone copies the mappings; scalars and lists are shared, since nothing changes them.
func (t *Node) Clone() *Node {
	if t == nil || t.Kind != Map {
		return t
	}
	c := *t
	c.Keys = make([]Entry, len(t.Keys))
	for i, e := range t.Keys {
		e.Value = e.Value.Clone()
		c.Keys[i] = e
	}
	c.findPlaces()
	return &c
}

// IsNull reports an absent value or an explicit null.
func (t *Node) IsNull() bool { return t == nil || t.Kind == Null }

// IsMap reports a mapping.
func (t *Node) IsMap() bool { return t != nil && t.Kind == Map }

// IsScalar reports a bool, number or string.
func (t *Node) IsScalar() bool {
	return t != nil && t.Kind != Null && t.Kind < List
}

// NewMap makes an empty mapping.
func NewMap(at Pos) *Node { return &Node{Kind: Map, Pos: at} }

// NewString makes a string.
func NewString(s string, at Pos) *Node { return &Node{Kind: String, Text: s, Pos: at} }

// NewBool makes a boolean.
func NewBool(b bool, at Pos) *Node {
	return &Node{Kind: Bool, Bool: b, Text: strconv.FormatBool(b), Pos: at}
}

// NewInt makes an integer.
func NewInt(n int64, at Pos) *Node {
	s := strconv.FormatInt(n, 10)
	return &Node{Kind: Int, Num: s, Text: s, Pos: at}
}

// PyString is the text that Python's str() gives for the value. Patroni compares old
// and new values by it, so the merge has to as well.
func (t *Node) PyString() string {
	if t != nil && t.Kind == String {
		return t.Text
	}
	return t.pyRepr()
}

func (t *Node) pyRepr() string {
	if t.IsNull() {
		return "None"
	}
	switch t.Kind {
	case Bool:
		if t.Bool {
			return "True"
		}
		return "False"
	case Int, Float:
		switch {
		case t.Kind == Float && t.Num != "":
			return pyjson.CanonicalFloat(t.Num)
		case t.Num != "":
			return t.Num
		case strings.HasSuffix(strings.ToLower(t.Text), "nan"):
			return "nan"
		case strings.HasPrefix(t.Text, "-"):
			return "-inf"
		}
		return "inf"
	case String:
		return strconv.Quote(t.Text)
	}
	var parts []string
	for _, v := range t.List {
		parts = append(parts, v.pyRepr())
	}
	for _, e := range t.Keys {
		parts = append(parts, strconv.Quote(e.Key)+": "+e.Value.pyRepr())
	}
	if t.Kind == Map {
		return "{" + strings.Join(parts, ", ") + "}"
	}
	return "[" + strings.Join(parts, ", ") + "]"
}

// Display shortens a value for a message.
func (t *Node) Display() string {
	if t.IsNull() {
		return "null"
	}
	s := t.Text
	switch t.Kind {
	case List:
		s = "[" + strconv.Itoa(len(t.List)) + " items]"
	case Map:
		s = "{" + strconv.Itoa(len(t.Keys)) + " keys}"
	}
	s = strings.Join(strings.Fields(s), " ")
	if r := []rune(s); len(r) > 60 {
		s = string(r[:57]) + "..."
	}
	return cmp.Or(s, `""`)
}

// Position of a value that may be absent.
func (t *Node) Position() Pos {
	if t == nil {
		return Pos{}
	}
	return t.Pos
}

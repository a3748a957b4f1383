package yamltree

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"go.yaml.in/yaml/v3"
)

// Parse reads one YAML 1.1 document. An empty document gives a null tree. The
// tree is nil when the text can't be read; then the problems hold the one reason.
func Parse(source string, text []byte, schema Schema) (*Node, []Problem) {
	if len(text) > MaxBytes {
		return nil, []Problem{unreadableAt(Pos{Source: source}, ErrTooLarge.Error(), "")}
	}
	text = PlainText(text)
	values, line := countValues(text, maxValues)
	if values > maxValues {
		return nil, []Problem{unreadableAt(Pos{source, line, 1}, fmt.Sprintf("the YAML file has more than %d values", maxValues),
			"is this the right file?")}
	}
	doc, err := decodeDocument(text)
	if err != nil && !(schema.GoYAML && errors.Is(err, errEmptyDocument)) {
		return nil, []Problem{syntaxProblem(source, text, err, schema)}
	}
	c := &converter{source: source, binary: schema.GoYAML, anchors: map[*yaml.Node]expansion{}}
	if doc == nil {
		return &Node{Kind: Null, Pos: Pos{Source: source, Line: 1, Column: 1}}, nil
	}
	t := c.convert(doc)
	if c.failed {
		if p, ok := templateProblem(source, head(text)); ok {
			return nil, []Problem{p}
		}
		return nil, c.problems
	}
	if t.IsScalar() { // the author may have meant a mapping
		if p, ok := strayBlank(source, head(text)); ok {
			return nil, []Problem{p}
		}
	}
	return t, c.problems
}

var (
	errSecondDocument = errors.New("a second document starts here")
	errEmptyDocument  = fmt.Errorf("%w, and is empty", errSecondDocument)
)

// decodeDocument returns the root of the only document; nil if there is none. It also returns it with errEmptyDocument.
func decodeDocument(text []byte) (*yaml.Node, error) {
	dec := yaml.NewDecoder(bytes.NewReader(text))
	var doc, second yaml.Node
	if err := dec.Decode(&doc); err != nil {
		if errors.Is(err, io.EOF) {
			return nil, nil
		}
		return nil, err
	}
	if err := dec.Decode(&second); err == nil {
		empty := func() bool { return second.Content[0].ShortTag() == "!!null" }
		for err == nil && empty() {
			err = dec.Decode(&second)
		}
		if errors.Is(err, io.EOF) {
			return doc.Content[0], errEmptyDocument
		}
		return nil, errSecondDocument
	} else if !errors.Is(err, io.EOF) {
		return nil, err
	}
	if len(doc.Content) == 0 {
		return nil, nil
	}
	return doc.Content[0], nil
}

// converter turns yaml nodes into trees, collecting what is wrong on the way.
type converter struct {
	source   string
	binary   bool // whether the tag !!binary is read
	problems []Problem
	failed   bool
	values   int
	size     int          // of the keys and values so far
	open     []*yaml.Node // the anchors being expanded, to see a cycle
	anchors  map[*yaml.Node]expansion
}

func (c *converter) at(n *yaml.Node) Pos {
	return Pos{Source: c.source, Line: n.Line, Column: n.Column}
}

func (c *converter) fail(n *yaml.Node, message, hint string) *Node {
	if !c.failed { // the first is the cause; a cycle would repeat it
		c.problems = append(c.problems, unreadableAt(c.at(n), message, hint))
	}
	c.failed = true
	return &Node{Pos: c.at(n)}
}

// exceeded fails if the values so far are over a limit, and returns nil otherwise.
func (c *converter) exceeded(n *yaml.Node) *Node {
	const hint = "write the repeated part once, without aliases"
	switch {
	case c.values > maxValues:
		return c.fail(n, fmt.Sprintf("the YAML file expands to more than %d values", maxValues), hint)
	case c.size > maxExpanded:
		return c.fail(n, fmt.Sprintf("the YAML file expands to more than %d MB", maxExpanded>>20), hint)
	}
	return nil
}

func (c *converter) convert(n *yaml.Node) *Node {
	c.values, c.size = c.values+1, c.size+len(n.Value)
	if failed := c.exceeded(n); failed != nil {
		return failed
	}
	switch n.Kind {
	case yaml.AliasNode:
		if slices.Contains(c.open, n.Alias) {
			return c.fail(n, "the alias *"+n.Value+" stands inside its own anchor", "write the value out")
		}
		t := *c.expand(n)
		t.Pos = c.at(n)
		return &t
	case yaml.SequenceNode:
		if tag := n.ShortTag(); tag != "!!seq" {
			return c.fail(n, "the tag "+tag+" isn't supported", "remove it")
		}
		t := &Node{Kind: List, Pos: c.at(n), List: make([]*Node, 0, len(n.Content))}
		for _, item := range n.Content {
			t.List = append(t.List, c.convert(item))
			if c.failed {
				break
			}
		}
		return t
	case yaml.MappingNode:
		if tag := n.ShortTag(); tag != "!!map" {
			return c.fail(n, "the tag "+tag+" isn't supported", "remove it")
		}
		return c.mapping(n)
	case yaml.ScalarNode:
		return c.scalar(n)
	}
	return c.fail(n, "unexpected YAML content", "write a mapping, a list or a scalar")
}

// expansion is an anchor's value, with what it counts toward the limits.
type expansion struct {
	tree         *Node
	values, size int
}

// expand returns the value of an alias. All aliases of one anchor share it.
func (c *converter) expand(alias *yaml.Node) *Node {
	if x, known := c.anchors[alias.Alias]; known {
		c.values, c.size = c.values+x.values, c.size+x.size
		return cmp.Or(c.exceeded(alias), x.tree)
	}
	values, size := c.values, c.size
	c.open = append(c.open, alias.Alias)
	t := c.convert(alias.Alias)
	c.open = c.open[:len(c.open)-1]
	c.anchors[alias.Alias] = expansion{t, c.values - values, c.size - size}
	return t
}

func (c *converter) scalar(n *yaml.Node) *Node {
	at := c.at(n)
	if n.Style&yaml.TaggedStyle == 0 {
		if n.Style&(yaml.DoubleQuotedStyle|yaml.SingleQuotedStyle|yaml.LiteralStyle|yaml.FoldedStyle) != 0 {
			return NewString(n.Value, at)
		}
		if n.Value == "=" {
			return NewString("=", at)
		}
		c.odd(at, n.Value)
		return resolvePlain(n.Value, at)
	}
	t := resolvePlain(n.Value, at)
	switch tag := n.ShortTag(); {
	case tag == "!!str", tag == "!!timestamp":
		return NewString(n.Value, at)
	case tag == "!!binary" && c.binary && n.Decode(&t.Text) == nil:
		return NewString(t.Text, at)
	case tag == "!!null":
		return &Node{Kind: Null, Pos: at}
	case tag == "!!bool" && t.Kind == Bool, tag == "!!int" && t.Kind == Int, tag == "!!float" && t.Kind == Float:
		return t
	case tag == "!!float" && t.Kind == Int:
		f := *t
		f.Kind, f.Num = Float, t.Num+".0"
		return &f
	default:
		return c.fail(n, "the tag "+tag+" isn't supported here", "remove it, or quote the value")
	}
}

// odd warns of an unquoted word that isn't what it looks like.
func (c *converter) odd(at Pos, word string) {
	if message, hint := oddText(word); message != "" {
		c.problems = append(c.problems, Problem{Kind: OddWord, Pos: at, Word: word, Message: message, Hint: hint})
	}
}

// mapping converts the pairs in order. A key given twice keeps its first place and its
// last value, as in Python.
func (c *converter) mapping(n *yaml.Node) *Node {
	t := NewMap(c.at(n))
	var merged []*Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		k, v := n.Content[i], n.Content[i+1]
		if k.Kind == yaml.AliasNode && k.Alias != nil && k.Alias.Kind == yaml.ScalarNode {
			k = k.Alias
		}
		if k.Kind != yaml.ScalarNode {
			return c.fail(k, "a key must be a plain word", "write it as `key: value`")
		}
		if k.Style == 0 {
			c.odd(c.at(k), k.Value)
		}
		c.size += len(k.Value)
		val := c.convert(v)
		if c.failed {
			return t
		}
		if k.Style == 0 && k.Value == "<<" {
			merged = append(merged, c.mergeSources(v, val)...)
			continue
		}
		if old := t.Get(k.Value); old != nil {
			c.problems = append(c.problems, Problem{
				Kind: DuplicateKey, Pos: c.at(k), Key: k.Value,
				Message: "is given a second time; the last one counts", Hint: "remove one of them",
			})
		}
		t.Set(k.Value, c.at(k), val)
	}
	for _, m := range merged {
		for _, e := range m.Keys {
			if t.Get(e.Key) == nil {
				t.Set(e.Key, e.Pos, e.Value)
			}
		}
	}
	return t
}

// mergeSources returns the mappings that a `<<` key names, most important first.
func (c *converter) mergeSources(n *yaml.Node, val *Node) []*Node {
	if val.Kind == Map {
		return []*Node{val}
	}
	if val.Kind == List {
		for _, item := range val.List {
			if item.Kind != Map {
				c.fail(n, "`<<` takes mappings only", "name an anchor of a mapping")
				return nil
			}
		}
		return val.List
	}
	c.fail(n, "`<<` takes a mapping", "name an anchor of a mapping")
	return nil
}

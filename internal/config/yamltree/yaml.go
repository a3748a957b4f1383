package yamltree

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Dialect says whose files a text must be compatible with.
type Dialect uint8

const (
	// PyYAML is for the files that Patroni reads too.
	PyYAML Dialect = iota
	// GoYAML admits two more forms that Go's library writes or accepts: a !!binary text, and empty documents at the end.
	GoYAML
)

// Parse reads one YAML 1.1 document, in UTF-8 or in UTF-16 with a byte order mark. An empty document gives a null tree.
// The tree is nil when the text can't be read; then the problems hold the one reason.
func Parse(source string, text []byte, dialect Dialect) (*Node, []Problem) {
	if len(text) > MaxBytes {
		return nil, []Problem{unreadableAt(Pos{Source: source}, ErrTooLarge.Error(), "")}
	}
	t, problems := parse(source, text, dialect)
	if t == nil && strings.Contains(problems[0].Message, crampedComment) {
		return parse(source, SpaceComments(text), dialect)
	}
	return t, problems
}

func parse(source string, text []byte, dialect Dialect) (*Node, []Problem) {
	c := &converter{source: source, binary: dialect == GoYAML, anchors: map[*yaml.Node]expansion{}}
	t := &Node{Kind: Null, Pos: Pos{Source: source, Line: 1, Column: 1}}
	in := yaml.NewDecoder(bytes.NewReader(text))
	for first := true; !c.failed; first = false {
		var doc yaml.Node
		switch err := in.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return t, c.problems
		case err != nil:
			return nil, []Problem{syntaxProblem(source, text, err)}
		case first:
			t = c.convert(doc.Content[0])
		case dialect != GoYAML || doc.Content[0].ShortTag() != "!!null":
			c.fail(&doc, "a second YAML document begins here", "remove the --- line; a configuration is one document")
		}
	}
	return nil, c.problems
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
		c.problems = []Problem{unreadableAt(c.at(n), message, hint)}
	}
	c.failed = true
	return &Node{Pos: c.at(n)}
}

// unknownTag does not name the tag, which may be a password that begins with an exclamation mark.
func (c *converter) unknownTag(n *yaml.Node) *Node {
	return c.fail(n, "a YAML tag (!name) that isn't supported here", "remove it, or quote a value that begins with !")
}

// exceeded fails if the values so far are over a limit, and returns nil otherwise.
func (c *converter) exceeded(n *yaml.Node) *Node {
	const hint = "check that this is the right file, and that its aliases don't repeat large parts"
	switch {
	case c.values > maxValues:
		return c.fail(n, fmt.Sprintf("the YAML file expands to more than %d values", maxValues), hint)
	case c.size > maxExpanded:
		return c.fail(n, fmt.Sprintf("the YAML file expands to more than %d MB", maxExpanded>>20), hint)
	}
	return nil
}

// anchorName is what PyYAML allows. The library allows any sign, and so would read a password such as &x!7 as an empty value.
var anchorName = regexp.MustCompile(`^[\w-]*$`)

func (c *converter) convert(n *yaml.Node) *Node {
	c.values, c.size = c.values+1, c.size+len(n.Value)
	if failed := c.exceeded(n); failed != nil {
		return failed
	}
	if !anchorName.MatchString(n.Anchor) {
		return c.fail(n, "a value begins with & and is no anchor", "put the value in quotes")
	}
	switch n.Kind {
	case yaml.AliasNode:
		if slices.Contains(c.open, n.Alias) {
			return c.fail(n, "an alias stands inside its own anchor", "write the value out")
		}
		t := *c.expand(n)
		t.Pos = c.at(n)
		return &t
	case yaml.SequenceNode:
		if n.ShortTag() != "!!seq" {
			return c.unknownTag(n)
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
		if n.ShortTag() != "!!map" {
			return c.unknownTag(n)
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
		return c.unknownTag(n)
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
			return c.fail(k, "a key must be a plain word", "write it as `key: value`, and fill in any {{ placeholder }} of a template")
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

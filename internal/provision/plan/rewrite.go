package plan

import (
	"bytes"
	"cmp"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/pgregent/regent/internal/config/yamltree"
)

const byteOrderMark = "\ufeff"

// rewrite changes a text that decodes to old, so that it decodes to value. It touches only the entries that differ, and keeps
// every comment. Each attempt keeps less of the user's layout than the one before, and is checked by the real reader.
func rewrite(text []byte, old, value any) []byte {
	mark, canonical := "", Encode("", value)
	if bytes.HasPrefix(text, []byte(byteOrderMark)) {
		mark = byteOrderMark
	}
	text, _, _ = transform.Bytes(unicode.BOMOverride(encoding.Nop.NewDecoder()), text) // it has been decoded before
	s := newSource(string(yamltree.SpaceComments(text)))
	was, want := bare(parse(Encode("", old))), bare(parse(canonical))
	for _, inherit := range []bool{true, false} {
		m := merger{inherit, map[*yaml.Node]bool{}}
		next := []byte(mark + s.print(unalias(m.merge(s.root, was, want), map[*yaml.Node]bool{})))
		got := reflect.New(reflect.TypeOf(value)).Interface()
		if Decode(next, got) == nil && same(parse(Encode("", got)), want) && s.keptIn(string(next)) {
			return next
		}
	}
	const note = "# Regent could not keep the layout of this file. All its comments are above."
	return []byte(mark + s.join(slices.Concat(s.comments(0, len(s.lines), 0), []string{note}, encode(want, 0))))
}

// parse returns nil for a text that is no YAML.
func parse(text []byte) *yaml.Node {
	var doc yaml.Node
	if yaml.Unmarshal(text, &doc) != nil || len(doc.Content) == 0 {
		return nil
	}
	return doc.Content[0]
}

// bare copies a tree without its positions, anchors and aliases.
func bare(n *yaml.Node) *yaml.Node {
	n = cmp.Or(n.Alias, n)
	c := &yaml.Node{Kind: n.Kind, Style: n.Style, Tag: n.Tag, Value: n.Value}
	for _, part := range n.Content {
		c.Content = append(c.Content, bare(part))
	}
	return c
}

// same ignores the order of keys. Nil is an absent value.
func same(a, b *yaml.Node) bool {
	if a == nil || b == nil {
		return a == b
	}
	if a.Kind != b.Kind || a.Value != b.Value || a.ShortTag() != b.ShortTag() || len(a.Content) != len(b.Content) {
		return false
	}
	if a.Kind != yaml.MappingNode {
		return slices.EqualFunc(a.Content, b.Content, same)
	}
	for i := 0; i < len(a.Content); i += 2 {
		if !same(a.Content[i+1], get(b, a.Content[i].Value)) {
			return false
		}
	}
	return true
}

// get returns a mapping's value, or nil.
func get(n *yaml.Node, key string) *yaml.Node {
	for i := 0; n != nil && n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return n.Content[i+1]
		}
	}
	return nil
}

// lookup is get for a key that may be dotted.
func lookup(n *yaml.Node, key string) *yaml.Node {
	if first, rest, dotted := strings.Cut(key, "."); dotted && get(n, key) == nil {
		return lookup(get(n, first), rest)
	}
	return get(n, key)
}

// merger changes the user's tree. Its methods get a node of that tree, and what spec.Encode makes of the same place before and
// after the change. They return the node itself if it stays, and otherwise a copy with the same position.
type merger struct {
	// inherit keeps a << in a mapping that changes. That is wrong if an inherited key has to go.
	inherit bool
	// placed has the wanted values that the user's tree has by now. With dotted keys, a section can be in several places.
	placed map[*yaml.Node]bool
}

func (m merger) merge(n, was, want *yaml.Node) *yaml.Node {
	m.placed[want] = m.placed[want] || want.Kind != yaml.MappingNode || same(was, want)
	if same(was, want) {
		return n
	}
	c := *n
	if n.Alias != nil {
		c = *bare(n)
	}
	switch {
	case c.Kind == yaml.MappingNode && want.Kind == c.Kind && len(c.Content) > 0:
		c.Content = m.mapping(c.Content, was, want)
	case c.Kind == yaml.SequenceNode && want.Kind == c.Kind && was != nil && was.Kind == c.Kind && len(was.Content) > 0:
		c.Content = m.list(c.Content, was, want)
	case want.Kind == yaml.MappingNode && len(want.Content) > 0:
		c = *m.missing(was, want)
	default:
		quotes := c.Style & (yaml.SingleQuotedStyle | yaml.DoubleQuotedStyle)
		c = *want
		if quotes != 0 && want.ShortTag() == "!!str" && !strings.Contains(want.Value, "\n") {
			c.Style = quotes
		}
	}
	c.Line, c.Column, c.Anchor = n.Line, n.Column, n.Anchor
	return &c
}

func (m merger) mapping(pairs []*yaml.Node, was, want *yaml.Node) (next []*yaml.Node) {
	had := was
	for pair := range slices.Chunk(pairs, 2) {
		key := cmp.Or(pair[0].Alias, pair[0]).Value
		switch before, after := lookup(was, key), lookup(want, key); {
		case key == "<<" && !m.inherit:
			had = nil
		case after != nil:
			next = append(next, pair[0], m.merge(pair[1], before, after))
		case before == nil: // it spells out a default
			next = append(next, pair...)
		}
	}
	return append(next, m.missing(had, want).Content...)
}

// missing returns the part of a mapping that has changed, and has no place yet.
func (m merger) missing(was, want *yaml.Node) *yaml.Node {
	rest := &yaml.Node{Kind: yaml.MappingNode, Style: want.Style}
	for pair := range slices.Chunk(want.Content, 2) {
		before, value := get(was, pair[0].Value), pair[1]
		if m.placed[value] || same(before, value) {
			continue
		}
		if value.Kind == yaml.MappingNode && len(value.Content) > 0 {
			if value = m.missing(before, value); len(value.Content) == 0 {
				continue
			}
		}
		m.placed[pair[1]], rest.Content = true, append(rest.Content, pair[0], value)
	}
	return rest
}

// list finds an item again by its name, or else by its value. A new item gets the style of the last one.
func (m merger) list(items []*yaml.Node, was, want *yaml.Node) (next []*yaml.Node) {
	if len(items) != len(was.Content) { // the reader skips an empty item
		items = slices.DeleteFunc(slices.Clone(items), func(n *yaml.Node) bool { return n.ShortTag() == "!!null" })
	}
	if len(items) != len(was.Content) {
		return want.Content
	}
	identity := func(n *yaml.Node) *yaml.Node { return cmp.Or(get(n, "name"), n) }
	unused, last := slices.Clone(was.Content), items[len(items)-1]
	for _, item := range want.Content {
		if i := slices.IndexFunc(unused, func(n *yaml.Node) bool { return same(identity(n), identity(item)) }); i >= 0 {
			item, unused[i] = m.merge(items[i], unused[i], item), nil
		} else if item.Kind == last.Kind {
			item.Style = cmp.Or(item.Style, last.Style&(yaml.FlowStyle|yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle))
		}
		next = append(next, item)
	}
	return next
}

// unalias writes out each alias whose anchor has changed, or no longer comes before it.
func unalias(n *yaml.Node, before map[*yaml.Node]bool) *yaml.Node {
	c := *n
	if n.Alias != nil && !before[n.Alias] {
		c = *bare(n)
		c.Line, c.Column = n.Line, n.Column
		return &c
	}
	c.Content = nil
	for _, part := range n.Content {
		c.Content = append(c.Content, unalias(part, before))
	}
	before[n] = true
	if slices.Equal(c.Content, n.Content) {
		return n
	}
	return &c
}

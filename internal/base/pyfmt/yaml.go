package pyfmt

import (
	"regexp"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/pgregent/regent/internal/base/pyjson"
)

// YAML is the value in block style, keys sorted, ending with a line break.
func YAML(v pyjson.Value) string { return dump(node(v, true)) }

// Ordered is YAML with the keys in the order in which they were set.
func Ordered(v pyjson.Value) string { return dump(node(v, false)) }

// Flow is the value in flow style, keys sorted, without a line break at the end.
func Flow(v pyjson.Value) string {
	n := node(v, true)
	n.Style |= yaml.FlowStyle
	return strings.TrimSuffix(dump(n), "\n")
}

// dump has patronictl's layout: two spaces, a list at the column of its key, single quotes, and 200 columns.
func dump(n *yaml.Node) string {
	text, err := yaml.Dump(n, yaml.WithV4Defaults(), yaml.WithLineWidth(200))
	if err != nil {
		panic(err) // node makes only what has an encoding
	}
	return string(text)
}

// needsQuotes matches what only YAML 1.1 reads as something other than a string. The library quotes by YAML 1.2, and by
// the range of Go's numbers and dates. It also matches a line break, for which the library would write a block.
var needsQuotes = regexp.MustCompile(`\n|^(?:[Yy]es|YES|[Nn]o|NO|[Oo]n|ON|[Oo]ff|OFF|=|<<` +
	`|[-+]?(?:0b[01_]+|0x[\da-fA-F_]+|0[0-7_]*|[1-9][\d_]*(?::[0-5]?\d)*` +
	`|\d[\d_]*(?::[0-5]?\d)*\.[\d_]*(?:[eE][-+]\d+)?)|\.\d[\d_]*(?:[eE][-+]\d+)?` +
	`|\d{4}-\d\d?-\d\d?(?:[Tt \t]+\d\d?:\d\d:\d\d.*)?)$`)

func node(v pyjson.Value, sorted bool) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode}
	switch v.Kind() {
	case pyjson.KindObject:
		n.Kind = yaml.MappingNode
		if sorted {
			v = v.Sorted()
		}
		for i, key := range v.Keys() {
			n.Content = append(n.Content, node(pyjson.String(key), sorted), node(v.Items()[i], sorted))
		}
	case pyjson.KindList:
		n.Kind = yaml.SequenceNode
		for _, item := range v.Items() {
			n.Content = append(n.Content, node(item, sorted))
		}
	case pyjson.KindString:
		n.Tag, n.Value = "!!str", strings.ToValidUTF8(v.Text(), "\ufffd")
		if needsQuotes.MatchString(n.Value) {
			n.Style = yaml.SingleQuotedStyle
		}
	default:
		n.Value = v.JSON()
		if v.Kind() == pyjson.KindNumber && !strings.Contains(n.Value, ".") {
			n.Value = strings.Replace(n.Value, "e", ".0e", 1) // in YAML 1.1 a float needs a point
		}
	}
	return n
}

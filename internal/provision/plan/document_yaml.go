package plan

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/pgregent/regent/internal/config/yamltree"
)

type yamlFile struct {
	root yaml.Node
	// paths are needed because a name may have a dot.
	paths  map[string][]string
	leaves map[string]*yaml.Node
}

func parseYAML(text []byte) (Document, error) {
	f := &yamlFile{paths: map[string][]string{}, leaves: map[string]*yaml.Node{}}
	if tree, problems := yamltree.Parse("", text, yamltree.GoYAML); tree == nil { // it has the limits, and the better messages
		return Document{}, Problems(problems)
	}
	if err := yaml.Unmarshal(yamltree.SpaceComments(text), &f.root); err != nil { // this one keeps the comments
		return Document{}, fmt.Errorf("read %w", err)
	}
	if len(f.root.Content) != 1 || f.root.Content[0].Kind != yaml.MappingNode {
		return Document{}, errors.New("it is no mapping")
	}
	err := f.index(nil, f.root.Content[0])
	d := Document{map[string][]string{}, f}
	for key, n := range f.leaves {
		for _, item := range itemsOf(n) {
			d.Values[key] = append(d.Values[key], textOf(item))
		}
	}
	return d, err
}

func (f *yamlFile) index(path []string, n *yaml.Node) error {
	key := strings.Join(path, ".")
	if strings.HasPrefix(key, Parameters) {
		key = strings.ToLower(key)
	}
	if n.Anchor != "" || n.Alias != nil || f.paths[key] != nil {
		return fmt.Errorf("line %d has an anchor, or repeats a key", n.Line)
	}
	f.paths[key] = path
	if n.Kind != yaml.MappingNode {
		f.leaves[key] = n
		return nil
	}
	for pair := range slices.Chunk(n.Content, 2) {
		if err := f.index(append(slices.Clone(path), pair[0].Value), pair[1]); err != nil {
			return err
		}
	}
	return nil
}

func itemsOf(n *yaml.Node) []*yaml.Node {
	switch {
	case n == nil || n.ShortTag() == "!!null":
		return nil
	case n.Kind == yaml.SequenceNode:
		return n.Content
	}
	return []*yaml.Node{n}
}

func textOf(n *yaml.Node) string {
	if n.Kind == yaml.ScalarNode {
		return n.Value
	}
	var parts []string
	for _, part := range n.Content {
		parts = append(parts, textOf(part))
	}
	return strings.Join(parts, "=")
}

func (f *yamlFile) set(key string, values []string, like documentFormat) {
	other := like.(*yamlFile)
	path, value := f.paths[key], cmp.Or(other.leaves[key], f.leaves[key])
	if path == nil {
		path = other.paths[key]
	}
	if len(values) == 0 {
		value = nil
	} else if value.Kind == yaml.SequenceNode {
		known := slices.Concat(itemsOf(f.leaves[key]), itemsOf(other.leaves[key]))
		value = &yaml.Node{Kind: yaml.SequenceNode}
		for _, text := range values {
			value.Content = append(value.Content, known[slices.IndexFunc(known, func(n *yaml.Node) bool { return textOf(n) == text })])
		}
	}
	f.root.Content[0] = cmp.Or(with(f.root.Content[0], path, value), &yaml.Node{Kind: yaml.MappingNode})
}

// with returns a node with the value at the path. A nil value is removed, with the mappings that it leaves empty.
func with(n *yaml.Node, path []string, value *yaml.Node) *yaml.Node {
	if len(path) == 0 {
		return value
	}
	if n == nil || n.Kind != yaml.MappingNode {
		n = &yaml.Node{Kind: yaml.MappingNode}
	}
	i := 0
	for i < len(n.Content) && n.Content[i].Value != path[0] {
		i += 2
	}
	if i == len(n.Content) {
		n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: path[0]}, nil)
	}
	if n.Content[i+1] = with(n.Content[i+1], path[1:], value); n.Content[i+1] == nil {
		n.Content = slices.Delete(n.Content, i, i+2)
	}
	if len(n.Content) == 0 {
		return nil
	}
	return n
}

func (f *yamlFile) text() []byte { return Encode("", &f.root) }

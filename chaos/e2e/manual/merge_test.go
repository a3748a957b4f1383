package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/pgregent/regent/chaos/machines"
)

const memberFile = "/etc/regent/patroni.yml"

// edit merges a block into the member's file of a machine, or into the plan on admin. The file keeps its owner and mode.
func (n *network) edit(m *machines.Machine, b block) (string, error) {
	path := memberFile
	if slices.Contains(b.on, "admin") {
		path = "shop/cluster.yml"
	}
	if b.hasSecrets() {
		path = "shop/secrets.yml"
	}
	text, err := m.Run(n.ctx, "cat "+path)
	if err != nil {
		return text, err
	}
	if text, err = merged(text, b); err != nil {
		return "", err
	}
	file := filepath.Join(n.TempDir(), "file")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return "", err
	}
	if err := m.Copy(n.ctx, file, "/tmp/edited"); err != nil {
		return "", err
	}
	return m.Run(n.ctx, "cat /tmp/edited > "+path+"; rm /tmp/edited")
}

// hasSecrets reports whether a block for admin has passwords. In cluster.yml, users is a list.
func (b block) hasSecrets() bool { return strings.HasPrefix(b.text, "users: {") }

// merged is a YAML file after the edit that a reader makes for a block.
func merged(file string, b block) (string, error) {
	var doc, fragment yaml.Node
	if err := yaml.Unmarshal([]byte(file), &doc); err != nil || len(doc.Content) == 0 {
		return "", fmt.Errorf("the file has no settings: %v", err)
	}
	if err := yaml.Unmarshal([]byte(b.text), &fragment); err != nil || len(fragment.Content) == 0 {
		return "", fmt.Errorf("the block has no settings: %v", err)
	}
	for _, path := range b.without {
		if !removeKey(doc.Content[0], path) {
			return "", fmt.Errorf("the file has no %s", path)
		}
	}
	mergeNodes(doc.Content[0], fragment.Content[0])
	out, err := yaml.Dump(&doc, yaml.WithV3Defaults(), yaml.WithIndent(2), yaml.WithLineWidth(-1))
	return string(out), err
}

// keyIndex is the index of a key in a mapping's content, or -1. Its value comes next.
func keyIndex(mapping *yaml.Node, key string) int {
	for i := 0; mapping.Kind == yaml.MappingNode && i < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return i
		}
	}
	return -1
}

// removeKey also removes the mappings that become empty.
func removeKey(mapping *yaml.Node, path string) bool {
	key, rest, deeper := strings.Cut(path, ".")
	i := keyIndex(mapping, key)
	if i < 0 || deeper && !removeKey(mapping.Content[i+1], rest) {
		return false
	}
	if !deeper || len(mapping.Content[i+1].Content) == 0 {
		mapping.Content = slices.Delete(mapping.Content, i, i+2)
	}
	return true
}

func mergeNodes(into, from *yaml.Node) {
	switch {
	case into.Kind == yaml.MappingNode && from.Kind == yaml.MappingNode:
		for pair := range slices.Chunk(from.Content, 2) {
			if i := keyIndex(into, pair[0].Value); i >= 0 {
				mergeNodes(into.Content[i+1], pair[1])
			} else {
				into.Content = append(into.Content, pair...)
			}
		}
	case into.Kind == yaml.SequenceNode && from.Kind == yaml.SequenceNode && len(from.Content) > 0 && from.Content[0].Value == "…":
		into.Content = append(into.Content, from.Content[1:]...)
	case from.Kind == yaml.SequenceNode && len(from.Content) == 1 && entryNamed(into, from.Content[0]) != nil:
		mergeNodes(entryNamed(into, from.Content[0]), from.Content[0])
	default:
		*into = *from
	}
}

// entryNamed returns the entry of a list that has the same name as like, such as a host of cluster.yml, or nil.
func entryNamed(list, like *yaml.Node) *yaml.Node {
	for _, entry := range list.Content {
		if i, j := keyIndex(entry, "name"), keyIndex(like, "name"); i >= 0 && j >= 0 && entry.Content[i+1].Value == like.Content[j+1].Value {
			return entry
		}
	}
	return nil
}

func TestAHostIsMergedIntoItsEntry(t *testing.T) {
	got, err := merged("hosts: [{name: a, n: 1}, {name: b, n: 2}]", block{text: "hosts: [{name: b, m: 3}]"})
	if want := "hosts: [{name: a, n: 1}, {name: b, n: 2, m: 3}]\n"; got != want || err != nil {
		t.Errorf("%v: %s", err, got)
	}
}

func TestAFragmentIsMergedAsAReaderWould(t *testing.T) {
	const file = "a:\n  list: [x]\n  n: 1\nb:\n  c: 2 # why\n"
	for _, c := range []struct{ fence, text, want string }{
		{"yaml into pg1", "a: {n: 3, m: 4}", "a:\n  list: [x]\n  n: 3\n  m: 4\nb:\n  c: 2 # why\n"},
		{"yaml into pg1", "a: {list: […, z]}", "a:\n  list: [x, z]\n  n: 1\nb:\n  c: 2 # why\n"},
		{"yaml into pg1 without b.c a.n", "a: {list: [z]}\nd: 5", "a:\n  list: [z]\nd: 5\n"},
		{"yaml into pg1 without a.typo", "d: 5", ""},
	} {
		b := parseFence(t, "page", 1, c.fence)
		b.text = c.text
		if got, err := merged(file, *b); got != c.want || (err != nil) != (c.want == "") || !slices.Equal(b.on, []string{"pg1"}) {
			t.Errorf("%s with %s: %v on %v\n%s", c.fence, c.text, err, b.on, got)
		}
	}
}

// Where appended lines land depends on which section of the reader's file is the last.
func TestNoRecipeAppendsToYAML(t *testing.T) {
	for _, page := range manualPages(t) {
		for _, b := range page {
			for line := range strings.Lines(b.text) {
				if b.lang == "sh" && strings.Contains(line, ".yml") && (strings.Contains(line, ">>") || strings.Contains(line, "tee -a")) {
					t.Errorf("%s: show the settings in a block `yaml into HOST` instead of: %s", b, line)
				}
			}
		}
	}
}

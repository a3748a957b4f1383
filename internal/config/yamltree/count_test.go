package yamltree

import (
	"bytes"
	"testing"

	"go.yaml.in/yaml/v3"
)

var counted = map[string]int{
	"a: 1\nb:\n- x\n- - y\n  - z: 1\n":                          7,
	"a: [1, [2, 3], {b: 4, c}, [], 'x, y',]\n":                  10,
	"a: x, y, - z # - 1, [2, 3]\n# - 1\nb: \"- \\\", \n - \"\n": 2,
	"- &k a: |\n    - 1\n\n    b: [2, 3]\n  c: [4]\n":           4,
	"a:\n  >\n  - 1\n  - 2\nb: one\n  - two\n  [3, 4]\n":        2,
	"%YAML 1.1\n---\n? a\n: !!seq [b]\n":                        3,
	"{\"a\":[1,2],\n\"b\":\"it's\"}":                            4,
}

func TestValuesAreCountedWithoutParsing(t *testing.T) {
	for text, want := range counted {
		if got, _ := countValues([]byte(text), 100); got != want {
			t.Errorf("%q has %d values, want %d", text, got, want)
		}
	}
}

// FuzzCount: a text is never refused for values that it doesn't have.
func FuzzCount(f *testing.F) {
	for text := range counted {
		f.Add([]byte(text))
	}
	var nodes func(n *yaml.Node) int
	nodes = func(n *yaml.Node) int {
		count := 1
		for _, inner := range n.Content {
			count += nodes(inner)
		}
		if n.Kind == yaml.MappingNode {
			count -= len(n.Content) / 2
		}
		return count
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		text = PlainText(text)
		got, _ := countValues(text, maxValues)
		// The end of a document counts too, and the parser knows line breaks that no editor writes.
		if doc, err := decodeDocument(text); err == nil && doc != nil && !bytes.ContainsAny(text, "\u0085\u2028\u2029\ufeff") &&
			got > nodes(doc)+bytes.Count(text, []byte("...")) {
			t.Errorf("%q has %d values, not %d", text, nodes(doc), got)
		}
	})
}

package yamltree

import "testing"

// PyYAML needs no space before a comment after a quote or a bracket.
func TestACommentMayFollowAQuoteDirectly(t *testing.T) {
	for text, want := range map[string]string{
		`a: "pw"#old`:                           "pw",
		"\ufeffa: 'pä#w'# old\r\nb: [x]#c\r\n":  "pä#w",
		"b: {ü: 1}#c\nc: ['x'#d\n]\na: \"1\"#2": "1",
	} {
		tree, problems := Parse("f", []byte(text), PyYAML)
		if tree == nil || len(problems) > 0 {
			t.Errorf("%q: %v", text, problems)
		} else if got := tree.Get("a").Text; got != want {
			t.Errorf("%q: a is %q", text, got)
		}
	}
}

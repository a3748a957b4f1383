package live

import (
	"fmt"
	"io"
)

// Vocabulary writes the steps of the scripts' language as Markdown. docs/dev/scenarios.md has the rest of it.
func Vocabulary(w io.Writer) {
	for _, part := range []struct {
		kind  Kind
		title string
	}{
		{Do, "do: actions"},
		{WaitFor, "wait for: conditions that must become true before a deadline"},
		{Expect, "expect: conditions that must hold now, or for some time"},
		{Allow, "allow: exceptions to the default checks"},
	} {
		Printf(w, "\n## %s\n\n| Form | Meaning |\n|---|---|\n", part.title)
		for _, v := range Verbs() {
			if !v.follows(part.kind) || v.bound != nil {
				continue
			}
			doc := v.Doc
			if v.Needs != NoNeed {
				doc += fmt.Sprintf(" (Needs %s.)", v.Needs)
			}
			Printf(w, "| `%s %s` | %s |\n", part.kind, v.Form, doc)
		}
	}
	Printf(w, "\n## expect: limits on what is measured over the whole script\n\nTheir place in the script doesn't matter.\n"+
		"\n| Form | Meaning |\n|---|---|\n")
	for _, v := range Verbs() {
		if v.bound != nil {
			Printf(w, "| `expect %s` | %s |\n", v.Form, v.Doc)
		}
	}
	Printf(w, "\n## The words in capitals\n\n| Word | Stands for |\n|---|---|\n")
	for _, a := range Arguments() {
		Printf(w, "| `%s` | %s |\n", a.Name, a.Doc)
	}
}

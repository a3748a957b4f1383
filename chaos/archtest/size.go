package archtest

import (
	"fmt"
	"go/ast"
	"strings"
	"unicode/utf8"
)

const (
	maxLineLength = 140
	maxInternal   = 14
)

// sizeRules returns the size limits.
func sizeRules() []Rule {
	return []Rule{
		{
			Name:   "line-length",
			Reason: "a line fits on a screen; break it after a comma or an operator",
			Check:  longLines,
		},
		{
			Name:   "internal-size",
			Reason: "the children of internal are a newcomer's map; put the package below one of them",
			Check:  crowdedInternal,
		},
	}
}

// longLines skips lines with a raw string, which can't be wrapped without changing it.
func longLines(t *Tree) []Finding {
	var out []Finding
	for _, f := range t.Files {
		raw := map[int]bool{}
		ast.Inspect(f.AST, func(n ast.Node) bool {
			if lit, ok := n.(*ast.BasicLit); ok && strings.HasPrefix(lit.Value, "`") {
				for line := t.line(lit.Pos()); line <= t.line(lit.End()); line++ {
					raw[line] = true
				}
			}
			return true
		})
		for i, line := range strings.Split(t.Texts[f.Path], "\n") {
			if n := utf8.RuneCountInString(line); n > maxLineLength && !raw[i+1] {
				out = append(out, Finding{Path: f.Path, Line: i + 1, What: fmt.Sprintf("%d characters, more than %d", n, maxLineLength)})
			}
		}
	}
	return out
}

func crowdedInternal(t *Tree) []Finding {
	children := map[string]bool{}
	for name := range t.Texts {
		if parts := strings.Split(name, "/"); len(parts) > 2 && parts[0] == "internal" {
			children[parts[1]] = true
		}
	}
	if len(children) <= maxInternal {
		return nil
	}
	return []Finding{{Path: "internal", What: fmt.Sprintf("%d directories, more than %d", len(children), maxInternal)}}
}

package archtest

import (
	"fmt"
	"go/ast"
	"strings"
	"unicode/utf8"
)

const (
	maxFileLines     = 500
	maxFunctionLines = 70
	maxLineLength    = 140
	maxInternal      = 10
)

// sizeRules returns the size limits.
func sizeRules() []Rule {
	return []Rule{
		{
			Name:   "file-length",
			Reason: "a file holds one idea; split it by idea, not by size",
			Check:  longFiles,
		},
		{
			Name:   "function-length",
			Reason: "a function fits on a screen; name its parts",
			Check:  longFunctions,
		},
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

func longFiles(t *Tree) []Finding {
	var out []Finding
	for _, f := range t.Files {
		if ast.IsGenerated(f.AST) {
			continue
		}
		if n := t.Fset.File(f.AST.FileStart).LineCount(); n > maxFileLines {
			out = append(out, Finding{Path: f.Path, What: fmt.Sprintf("%d lines, more than %d", n, maxFileLines)})
		}
	}
	return out
}

// longFunctions skips tests, which consist mostly of cases, and tables. A function literal inside a table is checked
// separately.
func longFunctions(t *Tree) []Finding {
	return t.each(t.code(), func(_ *File, n ast.Node) string {
		name := "a function literal"
		switch fn := n.(type) {
		case *ast.FuncDecl:
			if isTable(fn) {
				return ""
			}
			name = declName(fn)
		case *ast.FuncLit:
		default:
			return ""
		}
		if lines := t.line(n.End()) - t.line(n.Pos()) + 1; lines > maxFunctionLines {
			return fmt.Sprintf("%s has %d lines, more than %d", name, lines, maxFunctionLines)
		}
		return ""
	})
}

// isTable reports whether a function only assembles and returns literals: at most three statements, none of which
// branches. Such a function is read row by row, so its length does not matter.
func isTable(fn *ast.FuncDecl) bool {
	if fn.Body == nil || len(fn.Body.List) == 0 || len(fn.Body.List) > 3 {
		return false
	}
	for _, stmt := range fn.Body.List {
		switch stmt.(type) {
		case *ast.AssignStmt, *ast.ReturnStmt:
		default:
			return false
		}
	}
	return true
}

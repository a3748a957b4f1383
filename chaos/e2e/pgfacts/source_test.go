package pgfacts

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"regexp/syntax"
	"strconv"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// talkers are the directories whose code talks to PostgreSQL or reads what it writes.
var talkers = []string{"pgmgr", "cmd/regent-keeper", "internal/cli/configfile", "internal/health"}

// gap stands for a part of a string that is known only at run time.
const gap = "\x01"

// text is a string of the source.
type text struct {
	file, value string
	sought      bool // the code looks for it in another string
}

// source has the expressions of the top-level constants and variables, and of functions that only return one, by "package.name".
type source map[string]ast.Expr

func productTexts(t *testing.T) (texts []text) {
	t.Helper()
	src, files := source{}, map[string]*ast.File{}
	for _, dir := range talkers {
		root, copied := path.Split(pgtest.Binary(t, path.Base(dir)))
		testcluster.Must(t, fs.WalkDir(os.DirFS(root), copied, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") || strings.Contains(name, "/pgtest/") {
				return err
			}
			if files[name], err = parser.ParseFile(token.NewFileSet(), path.Join(root, name), nil, parser.SkipObjectResolution); err == nil {
				src.declare(files[name])
			}
			return err
		}))
	}
	for name, f := range files {
		texts = append(texts, src.textsOf(name, f)...)
	}
	return texts
}

func (s source) declare(f *ast.File) {
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ValueSpec:
			for i, value := range n.Values {
				s[f.Name.Name+"."+n.Names[i].Name] = value
			}
		case *ast.FuncDecl:
			if n.Recv == nil && n.Body != nil && len(n.Body.List) == 1 {
				if r, ok := n.Body.List[0].(*ast.ReturnStmt); ok && len(r.Results) == 1 {
					s[f.Name.Name+"."+n.Name.Name] = r.Results[0]
				}
			}
			return false
		}
		return true
	})
}

func (s source) eval(pkg string, e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if value, err := strconv.Unquote(e.Value); err == nil {
			return value
		}
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			return s.eval(pkg, e.X) + s.eval(pkg, e.Y)
		}
	case *ast.Ident:
		return s.eval(pkg, s[pkg+"."+e.Name])
	case *ast.SelectorExpr:
		if other, ok := e.X.(*ast.Ident); ok {
			return s.eval(other.Name, e.Sel)
		}
	case *ast.CallExpr:
		if len(e.Args) == 0 {
			return s.eval(pkg, e.Fun)
		}
	}
	return gap
}

// seeks matches the functions whose arguments are looked for in what PostgreSQL has written.
var seeks = regexp.MustCompile(`^(Contains|Count|(Has|Cut|Trim)(Prefix|Suffix)|Cut|between|text|number|lsn|size)$`)

func (s source) textsOf(name string, f *ast.File) (texts []text) {
	parts := map[ast.Expr]bool{}
	whole := func(e ast.Expr) {
		if !parts[e] {
			texts = append(texts, text{file: name, value: s.eval(f.Name.Name, e)})
		}
	}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ImportSpec:
			return false
		case *ast.BasicLit:
			whole(n)
		case *ast.BinaryExpr:
			if n.Op == token.ADD {
				parts[n.X], parts[n.Y] = true, true
				whole(n)
			}
		case *ast.CallExpr:
			for _, value := range s.soughtBy(f.Name.Name, n) {
				texts = append(texts, text{file: name, value: value, sought: true})
			}
		}
		return true
	})
	return texts
}

func (s source) soughtBy(pkg string, call *ast.CallExpr) (values []string) {
	callee, _ := call.Fun.(*ast.Ident)
	if method, ok := call.Fun.(*ast.SelectorExpr); ok {
		callee = method.Sel
	}
	for _, arg := range call.Args {
		if conversion, ok := arg.(*ast.CallExpr); ok && len(conversion.Args) == 1 {
			arg = conversion.Args[0]
		}
		if value := s.eval(pkg, arg); seeks.MatchString(callee.String()) {
			values = append(values, value)
		} else if re, err := syntax.Parse(value, syntax.Perl); err == nil && callee.String() == "MustCompile" {
			values = append(values, alternatives(re)...)
		}
	}
	return values
}

// alternatives spells out what a pattern matches, with a gap for all that is not literal.
func alternatives(re *syntax.Regexp) (all []string) {
	switch re.Op {
	case syntax.OpLiteral:
		return []string{string(re.Rune)}
	case syntax.OpCapture, syntax.OpAlternate:
		for _, sub := range re.Sub {
			all = append(all, alternatives(sub)...)
		}
		return all
	case syntax.OpConcat:
		all = []string{""}
		for _, sub := range re.Sub {
			var longer []string
			for _, end := range alternatives(sub) {
				for _, start := range all {
					longer = append(longer, start+end)
				}
			}
			all = longer
		}
		return all
	default:
		return []string{gap}
	}
}

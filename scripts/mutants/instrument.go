package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"slices"
	"strings"
)

// target is what is mutated, and what tests it. Paths are relative to the module's directory.
type target struct {
	files    []string
	packages []string
	// skip is a pattern of tests that are not used.
	skip string
	// expected has, for some mutants, the package and the name of a test that should kill them.
	expected map[string]string
}

// mutant is one change. Its name has no line number, so it outlives changes elsewhere in the file.
type mutant struct {
	number int
	name   string
	file   string
	line   int
}

// switches is added to each mutated package. MUTANT is the number of the mutant that is on. With MUTANTS_REACHED, none is, and the
// numbers of those that would have changed a value are appended to that file.
const switches = `package %s

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
)

var (
	mutantOn, _   = strconv.Atoi(os.Getenv("MUTANT"))
	mutantLog, _  = os.OpenFile(os.Getenv("MUTANTS_REACHED"), os.O_WRONLY|os.O_APPEND, 0)
	mutantReached [%d]atomic.Bool
)

func mutantIs(n int, mutated, original bool) bool {
	if mutantLog != nil && mutated != original && !mutantReached[n].Load() {
		mutantReached[n].Store(true)
		fmt.Fprintln(mutantLog, n)
	}
	if n == mutantOn {
		return mutated
	}
	return original
}

func mutantNot(n int, v bool) bool { return mutantIs(n, !v, v) }

func mutantShift[T cmp.Ordered](n int, a T, op string, b T) bool {
	v := op[0] == '<' && a < b || op[0] == '>' && a > b || len(op) == 2 && a == b
	return mutantIs(n, v != (a == b), v)
}
`

// instrument returns all mutants, numbered from 1, and the files that have them, by the paths that they replace or add.
func (t target) instrument() (all []mutant, overlay map[string]string, err error) {
	overlay = map[string]string{}
	names := map[string]string{} // of the packages, by directory
	for _, file := range t.files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, nil, err
		}
		r := rewriter{file: file, text: string(text), set: token.NewFileSet(), mutants: all, seen: map[string]int{}}
		tree, err := parser.ParseFile(r.set, file, text, parser.SkipObjectResolution)
		if err != nil {
			return nil, nil, err
		}
		for _, d := range tree.Decls {
			r.declaration(d)
		}
		all, overlay[file], names[path.Dir(file)] = r.mutants, r.result(), tree.Name.Name
	}
	for dir, name := range names {
		overlay[path.Join(dir, "mutants.go")] = fmt.Sprintf(switches, name, len(all)+1)
	}
	return all, overlay, nil
}

// rewriter wraps the expressions of one file in calls that can change their values.
type rewriter struct {
	file, text, function string
	set                  *token.FileSet
	mutants              []mutant
	seen                 map[string]int
	edits                []edit
}

// edit replaces length bytes at an offset.
type edit struct {
	at, length int
	text       string
}

// declaration mutates a function, or the functions in a package variable: a table of rules.
func (r *rewriter) declaration(d ast.Decl) {
	switch d := d.(type) {
	case *ast.FuncDecl:
		r.function = d.Name.Name
		ast.PreorderStack(d.Body, nil, r.visit)
	case *ast.GenDecl:
		for _, spec := range d.Specs {
			if v, ok := spec.(*ast.ValueSpec); ok && d.Tok == token.VAR {
				r.function = v.Names[0].Name
				ast.PreorderStack(v, nil, r.visit)
			}
		}
	}
}

func (r *rewriter) visit(n ast.Node, parents []ast.Node) bool {
	e, ok := n.(ast.Expr)
	if !ok {
		return true
	}
	own, outer := operator(e), operator(parents[len(parents)-1])
	switch {
	case isCondition(e, parents) || isRowCondition(e, parents):
		r.wrap(e, "negate", "mutantNot(%d, ")
	case outer == token.LAND && own != outer:
		r.wrap(e, "drop", "mutantIs(%d, true, ")
	case outer == token.LOR && own != outer:
		r.wrap(e, "drop", "mutantIs(%d, false, ")
	}
	if slices.Contains([]token.Token{token.LSS, token.LEQ, token.GTR, token.GEQ}, own) {
		r.wrap(e, "shift", "mutantShift(%d, ")
		r.edits = append(r.edits, edit{r.offset(e.(*ast.BinaryExpr).OpPos), len(own.String()), fmt.Sprintf(", %q,", own)})
	}
	return true
}

func operator(n ast.Node) token.Token {
	switch e := n.(type) {
	case *ast.BinaryExpr:
		return e.Op
	case *ast.UnaryExpr:
		return e.Op
	default:
		return token.ILLEGAL
	}
}

func isLogical(n ast.Node) bool {
	op := operator(n)
	return op == token.NOT || op == token.LAND || op == token.LOR || op.Precedence() == token.EQL.Precedence()
}

// isCondition reports whether the expression is what an if or a case asks, or a whole logical expression elsewhere.
func isCondition(e ast.Expr, parents []ast.Node) bool {
	switch p := parents[len(parents)-1].(type) {
	case *ast.IfStmt:
		return p.Cond == e
	case *ast.CaseClause:
		s, ok := parents[len(parents)-3].(*ast.SwitchStmt)
		return ok && s.Tag == nil
	case *ast.ParenExpr:
		return false
	default:
		return isLogical(e) && !isLogical(p)
	}
}

// isRowCondition reports whether a row of a table returns the expression, beside its reason, to say that it applies.
func isRowCondition(e ast.Expr, parents []ast.Node) bool {
	_, inTable := parents[0].(*ast.ValueSpec)
	_, constant := e.(*ast.Ident)
	ret, ok := parents[len(parents)-1].(*ast.ReturnStmt)
	return inTable && !constant && ok && len(ret.Results) == 2 && ret.Results[0] == e
}

func (r *rewriter) offset(p token.Pos) int { return r.set.Position(p).Offset }

// wrap adds a mutant. call is the beginning of the call around the expression, with a place for the mutant's number.
func (r *rewriter) wrap(e ast.Expr, kind, call string) {
	from, to := r.offset(e.Pos()), r.offset(e.End())
	name := fmt.Sprintf("%s %s: %s %s", r.file, r.function, kind, strings.Join(strings.Fields(r.text[from:to]), " "))
	if r.seen[name]++; r.seen[name] > 1 {
		name += fmt.Sprintf(" (%d)", r.seen[name])
	}
	m := mutant{number: len(r.mutants) + 1, name: name, file: r.file, line: r.set.Position(e.Pos()).Line}
	r.mutants = append(r.mutants, m)
	r.edits = append(r.edits, edit{at: from, text: fmt.Sprintf(call, m.number)}, edit{at: to, text: ")"})
}

func (r *rewriter) result() string {
	slices.SortStableFunc(r.edits, func(a, b edit) int { return cmp.Or(a.at-b.at, a.length-b.length) })
	var out strings.Builder
	done := 0
	for _, e := range r.edits {
		out.WriteString(r.text[done:e.at] + e.text)
		done = e.at + e.length
	}
	return out.String() + r.text[done:]
}

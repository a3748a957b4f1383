package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"slices"
	"strings"
)

// target is what is mutated, and what tests it. Paths are relative to the module's directory.
type target struct {
	name     string
	files    []string
	packages []string
	// except names the functions of those files that are not mutated.
	except []string
	// parts names, for some of those files, the only functions that are mutated.
	parts map[string][]string
	// effects is true for code that sends signals or changes files: see effects.go and confine.go.
	effects bool
	// testFiles are patterns for the files whose tests are used; empty: all.
	testFiles []string
	// skip is a pattern of tests that are not used.
	skip string
	// expected has, for some mutants, the package and the name of a test that should kill them.
	expected map[string]string
	// only has the files whose mutants are tried; empty: all.
	only []string
	// survivors leaves out the mutants that an earlier run has killed.
	survivors bool
}

func (t target) chosen(m mutant) bool {
	return (t.expected == nil || t.expected[m.name] != "") && (len(t.only) == 0 || slices.Contains(t.only, m.file))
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
	"reflect"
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

func mutantRun(n int, statement func()) {
	if mutantIs(n, false, true) {
		statement()
	}
}

// mutantValue is what a variable or field has if it is not set. It takes its type from there, so that any value that can be
// assigned is a valid argument of or.
type mutantValue[T any] struct {
	n     int
	unset T
}

func mutantUnset[T any](n int, unset T) mutantValue[T] { return mutantValue[T]{n, unset} }

func (m mutantValue[T]) or(set T) T {
	if mutantLog != nil && !mutantReached[m.n].Load() {
		mutantIs(m.n, mutantSame(m.unset, set), true)
	}
	if m.n == mutantOn {
		return m.unset
	}
	return set
}

func mutantZero[T any](n int, v T) (zero T) { return mutantUnset(n, zero).or(v) }

func mutantSame(a, b any) bool { return (a == nil || reflect.ValueOf(a).Comparable()) && a == b }
`

// instrument returns all mutants, numbered from 1, and the files that have them, by the paths that they replace or add. Only the
// chosen ones are put into the files.
func (t target) instrument() (all []mutant, overlay map[string]string, err error) {
	overlay = map[string]string{}
	names := map[string]string{} // of the packages, by directory
	named, set := map[string]ast.Expr{}, token.NewFileSet()
	var files []*rewriter
	for _, file := range t.files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, nil, err
		}
		r := &rewriter{file: file, text: string(text), set: set, types: named, seen: map[string]int{}, chosen: t.chosen}
		r.except, r.part, r.effects = t.except, t.parts[file], t.effects
		if r.tree, err = parser.ParseFile(r.set, file, text, parser.SkipObjectResolution); err != nil {
			return nil, nil, err
		}
		for n := range ast.Preorder(r.tree) {
			if spec, ok := n.(*ast.TypeSpec); ok {
				named[path.Join(path.Dir(file), spec.Name.Name)] = spec.Type
			}
		}
		files = append(files, r)
	}
	info, err := typesOf(set, files)
	if err != nil {
		return nil, nil, err
	}
	for _, r := range files {
		r.mutants, r.info = all, info
		for _, d := range r.tree.Decls {
			r.declaration(d)
		}
		all = r.mutants
		if len(r.edits) > 0 {
			overlay[r.file], names[path.Dir(r.file)] = r.result(), r.tree.Name.Name
		}
	}
	for dir, name := range names {
		overlay[path.Join(dir, "mutants.go")] = fmt.Sprintf(switches, name, len(all)+1)
	}
	return all, overlay, nil
}

// rewriter wraps the expressions and assignments of one file in calls that can change their values.
type rewriter struct {
	file, text, function string
	set                  *token.FileSet
	tree                 *ast.File
	mutants              []mutant
	seen                 map[string]int
	edits                []edit
	// types has the definitions of the named types, by directory and name.
	types map[string]ast.Expr
	info  *types.Info
	// chosen says which mutants are put into the file.
	chosen func(mutant) bool
	// except, part and effects come from the target.
	except, part []string
	effects      bool
}

// edit replaces length bytes at an offset. Edits at the same offset are made by their rank.
type edit struct {
	at, length, rank int
	text             string
}

// declaration mutates a function, or the functions in a package variable: a table of rules.
func (r *rewriter) declaration(d ast.Decl) {
	switch d := d.(type) {
	case *ast.FuncDecl:
		r.function = d.Name.Name
		if !slices.Contains(r.except, r.function) && (r.part == nil || slices.Contains(r.part, r.function)) {
			ast.PreorderStack(d.Body, nil, r.visit)
		}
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
	if r.effects && (r.onlyReports(n) || r.decidesAReport(n, parents)) {
		return false
	}
	switch n := n.(type) {
	case *ast.ExprStmt:
		r.call(n, n.X, parents)
	case *ast.AssignStmt:
		r.assignment(n, parents)
	case *ast.IncDecStmt:
		r.statement(n, parents)
	case *ast.KeyValueExpr:
		r.field(n, parents)
	case ast.Expr:
		r.argument(n, parents)
		r.expression(n, parents)
	}
	return true
}

func (r *rewriter) expression(e ast.Expr, parents []ast.Node) {
	own, outer := operator(e), operator(parents[len(parents)-1])
	switch {
	case isCondition(e, parents) || isRowCondition(e, parents):
		r.wrap(e, "negate", "mutantNot")
		if own != token.LOR { // each of its operands is dropped instead
			r.wrap(e, "remove", "mutantIs", "false")
		}
	case outer == token.LAND && own != outer:
		r.wrap(e, "drop", "mutantIs", "true")
	case outer == token.LOR && own != outer:
		r.wrap(e, "drop", "mutantIs", "false")
	}
	if slices.Contains([]token.Token{token.LSS, token.LEQ, token.GTR, token.GEQ}, own) && r.wrap(e, "shift", "mutantShift") {
		r.edits = append(r.edits, edit{at: r.offset(e.(*ast.BinaryExpr).OpPos), length: len(own.String()), text: fmt.Sprintf(", %q,", own)})
	}
}

// assignment omits each variable of an assignment by itself, if it has a value of its own. Declarations stay.
func (r *rewriter) assignment(a *ast.AssignStmt, parents []ast.Node) {
	clause, inSelect := parents[len(parents)-1].(*ast.CommClause)
	switch {
	case a.Tok == token.DEFINE, inSelect && clause.Comm == a:
	case len(a.Lhs) == 1 && r.source(a.Lhs[0]) == "_":
		r.call(a, a.Rhs[0], parents)
	case a.Tok != token.ASSIGN || len(a.Lhs) != len(a.Rhs):
		r.statement(a, parents)
	default:
		for i, value := range a.Rhs {
			if variable := r.source(a.Lhs[i]); variable != "_" {
				r.unset(value, variable+" = "+r.brief(value), variable)
			}
		}
	}
}

// statement omits a whole statement, unless a loop needs it to end.
func (r *rewriter) statement(s ast.Stmt, parents []ast.Node) {
	if loop, ok := parents[len(parents)-1].(*ast.ForStmt); !ok || loop.Post != s {
		r.add(s, "omit "+r.source(s), "mutantRun", "func() { ", " })")
	}
}

// field omits a named field of a struct literal.
func (r *rewriter) field(f *ast.KeyValueExpr, parents []ast.Node) {
	name, named := f.Key.(*ast.Ident)
	t := literalType(parents)
	underlying := t
	if id, ok := t.(*ast.Ident); ok {
		underlying = cmp.Or(r.types[path.Join(path.Dir(r.file), id.Name)], t)
	}
	switch underlying.(type) {
	case nil, *ast.MapType, *ast.ArrayType:
	default:
		if named {
			r.unset(f.Value, fmt.Sprintf("%s{%s: %s}", r.source(t), name, r.brief(f.Value)), r.source(t)+"{}."+name.Name)
		}
	}
}

// literalType returns the type of the composite literal that ends the path, or nil if the source doesn't show it.
func literalType(path []ast.Node) ast.Expr {
	literal, outer := path[len(path)-1].(*ast.CompositeLit), path[:len(path)-1]
	if literal.Type != nil {
		return literal.Type
	}
	pair, keyed := outer[len(outer)-1].(*ast.KeyValueExpr)
	if keyed {
		outer = outer[:len(outer)-1]
	}
	var element ast.Expr
	switch t := literalType(outer).(type) {
	case *ast.ArrayType:
		element = t.Elt
	case *ast.MapType:
		element = t.Value
		if pair.Key == literal {
			element = t.Key
		}
	}
	if pointer, ok := element.(*ast.StarExpr); ok {
		return pointer.X
	}
	return element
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

func (r *rewriter) source(n ast.Node) string { return r.text[r.offset(n.Pos()):r.offset(n.End())] }

// brief is a value as it appears in a mutant's name.
func (r *rewriter) brief(e ast.Expr) string {
	if _, long := e.(*ast.FuncLit); long {
		return "func"
	}
	return r.source(e)
}

// wrap adds a mutant that passes the expression to a function, after its number and the other arguments.
func (r *rewriter) wrap(e ast.Expr, kind, function string, arguments ...string) bool {
	return r.add(e, kind+" "+r.source(e), function, strings.Join(append(arguments, ""), ", "), ")")
}

// unset adds a mutant that replaces the value by what its variable or field has without it.
func (r *rewriter) unset(value ast.Expr, what, without string) {
	r.add(value, "omit "+what, "mutantUnset", without+").or(", ")")
}

// add adds a mutant, and reports whether it is put into the file. The node becomes function(NUMBER, before NODE after.
func (r *rewriter) add(n ast.Node, change, function, before, after string) bool {
	name := fmt.Sprintf("%s %s: %s", r.file, r.function, strings.Join(strings.Fields(change), " "))
	if r.seen[name]++; r.seen[name] > 1 {
		name += fmt.Sprintf(" (%d)", r.seen[name])
	}
	m := mutant{number: len(r.mutants) + 1, name: name, file: r.file, line: r.set.Position(n.Pos()).Line}
	r.mutants = append(r.mutants, m)
	if !r.chosen(m) {
		return false
	}
	r.edits = append(r.edits,
		edit{at: r.offset(n.Pos()), rank: m.number, text: fmt.Sprintf("%s(%d, %s", function, m.number, before)},
		edit{at: r.offset(n.End()), rank: -m.number, text: after})
	return true
}

func (r *rewriter) result() string {
	slices.SortStableFunc(r.edits, func(a, b edit) int { return cmp.Or(a.at-b.at, a.length-b.length, a.rank-b.rank) })
	var out strings.Builder
	done := 0
	for _, e := range r.edits {
		out.WriteString(r.text[done:e.at] + e.text)
		done = e.at + e.length
	}
	return out.String() + r.text[done:]
}

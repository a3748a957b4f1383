package main

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"slices"
	"strconv"
	"strings"
)

// typesOf returns the types of the files' expressions. Type errors are ignored, because the compiler reports them.
func typesOf(set *token.FileSet, files []*rewriter) (*types.Info, error) {
	packages := map[string][]*ast.File{}
	list := []string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}", "unsafe"}
	var names, dirs []string
	for _, r := range files {
		names, dirs = append(names, r.file), append(dirs, path.Dir(r.file))
	}
	for _, file := range sources(slices.Compact(dirs), names) { // the mutated files use their declarations
		tree, err := parser.ParseFile(set, file, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(slices.Clip(files), &rewriter{file: file, tree: tree})
	}
	for _, r := range files {
		packages[path.Dir(r.file)] = append(packages[path.Dir(r.file)], r.tree)
		list = append(list, r.imports()...)
	}
	cmd := exec.Command("go", list...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("compile the imported packages: %w", err)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(out)) {
		pkg, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[pkg] = file
	}
	open := func(pkg string) (io.ReadCloser, error) { return os.Open(exports[pkg]) }
	config := types.Config{Importer: importer.ForCompiler(set, "gc", open), Error: func(error) {}}
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
	for dir, trees := range packages {
		_, _ = config.Check(dir, set, trees, info)
	}
	return info, nil
}

func (r *rewriter) imports() (paths []string) {
	for _, spec := range r.tree.Imports {
		pkg, _ := strconv.Unquote(spec.Path.Value) // the file has been parsed
		paths = append(paths, pkg)
	}
	return paths
}

// argument replaces an argument of a call by its zero value. For a logical expression, the kind remove does that.
func (r *rewriter) argument(e ast.Expr, parents []ast.Node) {
	call, ok := parents[len(parents)-1].(*ast.CallExpr)
	if !ok || call.Fun == e || !r.takesValues(call) || isLogical(e) || !r.mayDifferFromZero(e) || r.inMessage(e, parents) {
		return
	}
	if r.effects && !r.isQuantity(e) {
		return
	}
	r.add(e, fmt.Sprintf("zero %s in %s", r.source(e), r.brief(call.Fun)), "mutantZero"+r.typeArgument(e), "", ")")
}

// takesValues is false for conversions, constants, and built-in functions such as len and make.
func (r *rewriter) takesValues(call *ast.CallExpr) bool {
	f := r.info.Types[call.Fun]
	return r.info.Types[call].Value == nil && (f.IsValue() || slices.Contains([]string{"min", "max", "append"}, r.source(call.Fun)))
}

// mayDifferFromZero is also false for a function: any test that calls nil fails.
func (r *rewriter) mayDifferFromZero(e ast.Expr) bool {
	v := r.info.Types[e]
	if literal, ok := e.(*ast.CompositeLit); ok && len(literal.Elts) == 0 || v.Type == nil || v.IsNil() {
		return false
	}
	switch v.Type.Underlying().(type) {
	case *types.Signature, *types.Tuple:
		return false
	}
	return v.Value == nil || !slices.Contains([]string{"0", `""`, "false"}, v.Value.String())
}

// inMessage reports whether the expression is a text for people, or only goes into one.
func (r *rewriter) inMessage(e ast.Expr, parents []ast.Node) bool {
	return r.isMessage(e) || slices.ContainsFunc(parents, r.isMessage)
}

// isMessage recognizes a message by the spaces between its words.
func (r *rewriter) isMessage(n ast.Node) bool {
	switch e := n.(type) {
	case *ast.BinaryExpr:
		return e.Op == token.ADD && (r.isMessage(e.X) || r.isMessage(e.Y))
	case *ast.CallExpr:
		return strings.HasPrefix(r.source(e.Fun), "fmt.") && slices.ContainsFunc(e.Args, func(a ast.Expr) bool { return r.isMessage(a) })
	case ast.Expr:
		v := r.info.Types[e].Value
		return v != nil && strings.Contains(v.ExactString(), " ")
	}
	return false
}

// typeArgument names the type of a constant, which can't be inferred if the constant is untyped.
func (r *rewriter) typeArgument(e ast.Expr) string {
	v, visible := r.info.Types[e], true
	name := types.TypeString(v.Type, func(p *types.Package) string {
		if p.Path() == path.Dir(r.file) {
			return ""
		}
		visible = slices.Contains(r.imports(), p.Path())
		return p.Name()
	})
	if v.Value == nil || !visible {
		return ""
	}
	return "[" + name + "]"
}

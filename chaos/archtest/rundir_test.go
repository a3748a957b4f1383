package archtest

import (
	"cmp"
	"go/ast"
	"go/types"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const runDirPage = "docs/dev/run-directory.md"

// A file that outlives its cause is later taken for a fact about other data.
func TestEachFileOfTheRunDirectoryHasAStatedEnd(t *testing.T) {
	tree, err := Load(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	stated := map[string]bool{}
	for _, row := range regexp.MustCompile("(?m)^\\| (`[^|]+)\\| \\S[^|]+\\| \\S[^|]+\\|$").FindAllStringSubmatch(tree.Texts[runDirPage], -1) {
		for _, name := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(row[1], -1) {
			stated[name[1]] = true
		}
	}
	used := runDirFiles(tree)
	for name, path := range used {
		if !stated[name] {
			t.Errorf("%s: say in %s what ends the file %s", path, runDirPage, name)
		}
	}
	for name := range stated {
		if used[name] == "" {
			t.Errorf("%s has %s, which no code uses", runDirPage, name)
		}
	}
	if len(used) < 20 {
		t.Errorf("only these files were found: %v", used)
	}
}

// runDirFiles returns the names that the product passes after a run directory, or to its helpers, each with a source file.
func runDirFiles(tree *Tree) map[string]string {
	others := regexp.MustCompile(`^(chaos|internal/sandbox|pgmgr/pgtest)/|/restore/side_`) // a side copy has a directory of its own
	product := slices.DeleteFunc(tree.code(), func(f *File) bool { return others.MatchString(f.Path) })
	values := map[[2]string]ast.Expr{}
	for _, f := range product {
		for _, d := range f.AST.Decls {
			scope := f.Pkg
			if _, local := d.(*ast.FuncDecl); local {
				scope = f.Path
			}
			for n := range ast.Preorder(d) {
				if v, ok := n.(*ast.ValueSpec); ok && len(v.Values) == len(v.Names) {
					for i, name := range v.Names {
						values[[2]string{scope, name.Name}] = v.Values[i]
					}
				}
			}
		}
	}
	// text puts * for what is no constant.
	var text func(*File, string, ast.Expr) string
	text = func(f *File, pkg string, e ast.Expr) string {
		switch e := e.(type) {
		case *ast.BasicLit:
			return strings.Trim(e.Value, `"/`)
		case *ast.BinaryExpr:
			return text(f, pkg, e.X) + text(f, pkg, e.Y)
		case *ast.Ident:
			return text(f, pkg, cmp.Or(values[[2]string{f.Path, e.Name}], values[[2]string{pkg, e.Name}]))
		case *ast.SelectorExpr:
			other, _, _ := f.callee(e)
			return text(f, strings.TrimPrefix(other, Module+"/"), e.Sel)
		}
		return "*"
	}
	isRunDir := func(e ast.Expr) bool {
		switch e := e.(type) {
		case *ast.SelectorExpr:
			return strings.EqualFold(e.Sel.Name, "RunDir")
		case *ast.Ident:
			return strings.EqualFold(e.Name, "RunDir")
		}
		return false
	}
	fileName, found := regexp.MustCompile(`^[a-z.][\w.*-]+$`), map[string]string{}
	for _, f := range product {
		for n := range ast.Preorder(f.AST) {
			var name string
			switch n := n.(type) {
			case *ast.BinaryExpr:
				if isRunDir(n.X) {
					name = text(f, f.Pkg, n.Y)
				}
			case *ast.CallExpr:
				callee, i := types.ExprString(n.Fun), slices.IndexFunc(n.Args, isRunDir)
				switch {
				case callee == "m.takeLock", callee == "m.lockAgainstAll", strings.HasSuffix(callee, ".Beside"):
					name = text(f, f.Pkg, n.Args[min(1, len(n.Args)-1)])
				case i >= 0 && i+1 < len(n.Args) && !strings.Contains(strings.ToLower(callee), "log."):
					name = text(f, f.Pkg, n.Args[i+1])
				}
			}
			if fileName.MatchString(name) {
				found[name] = f.Path
			}
		}
	}
	return found
}

package fsm

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// writers name the one file that may write a part of State. Other files call its methods.
var writers = map[string]string{
	"Race": "state_race.go", "Rejoin": "state_rejoin.go", "Revive": "state_revive.go", "Publish": "state_publish.go",
	"Unfit": "failed_promotion.go", "Holder": "leader_lock.go", "Vote": "vote.go", "Failsafe": "failsafe.go", "Sync": "sync.go",
	"Boots": "step_bootstrap.go",
}

// partOfType has the types of parts that are not called PART or PARTWork.
var partOfType = map[string]string{"Published": "Publish", "BootstrapWork": "Boots"}

// stateNames are the names under which the code has a State. Other structs have fields called Sync or Failsafe too.
var stateNames = []string{"e", "s", "State", "old", "before", "after", "asked"}

// onState reports whether the selector may be a field of a State. Race and Rejoin can be nothing else.
func onState(x *ast.SelectorExpr) bool {
	owner, _ := x.X.(*ast.Ident)
	if outer, ok := x.X.(*ast.SelectorExpr); ok {
		owner = outer.Sel
	}
	return x.Sel.Name == "Race" || x.Sel.Name == "Rejoin" || owner == nil || slices.Contains(stateNames, owner.Name)
}

// writtenParts are the parts of State that the node assigns to, takes the address of, or declares a method for.
func writtenParts(n ast.Node) (parts []string) {
	var targets []ast.Expr
	switch n := n.(type) {
	case *ast.AssignStmt:
		targets = n.Lhs
	case *ast.IncDecStmt:
		targets = append(targets, n.X)
	case *ast.UnaryExpr:
		if n.Op == token.AND {
			targets = append(targets, n.X)
		}
	case *ast.StarExpr:
		if name, ok := n.X.(*ast.Ident); ok {
			parts = append(parts, cmp.Or(partOfType[name.Name], strings.TrimSuffix(name.Name, "Work")))
		}
	}
	for _, e := range targets {
		for e != nil {
			switch x := e.(type) {
			case *ast.SelectorExpr:
				if onState(x) {
					parts = append(parts, x.Sel.Name)
				}
				e = x.X
			case *ast.IndexExpr:
				e = x.X
			case *ast.StarExpr:
				e = x.X
			case *ast.ParenExpr:
				e = x.X
			default:
				e = nil
			}
		}
	}
	return slices.DeleteFunc(parts, func(part string) bool { return writers[part] == "" })
}

// strayWrites lists the writes in a file that belong in another one. A nil source is read from the file.
func strayWrites(t *testing.T, name string, source any) (found []string) {
	t.Helper()
	files := token.NewFileSet()
	tree, err := parser.ParseFile(files, name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for n := range ast.Preorder(tree) {
		for _, part := range writtenParts(n) {
			if writers[part] != name {
				found = append(found, files.Position(n.Pos()).String()+" writes State."+part+": call a method of "+writers[part])
			}
		}
	}
	return found
}

func TestPartsOfTheStateAreEachWrittenInOneFile(t *testing.T) {
	names, err := filepath.Glob("*.go")
	if err != nil || !slices.Contains(names, writers["Race"]) {
		t.Fatal(names, err)
	}
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		for _, write := range strayWrites(t, name, nil) {
			t.Error(write)
		}
	}
}

func TestAStrayWriteIsFound(t *testing.T) {
	for code, want := range map[string]int{
		"e.Race = RaceWork{}":          1,
		"x, e.Rejoin.Why = 1, why":     1,
		"e.Rejoin.Starts++":            1,
		"e.Race.Peers[0].Position = 1": 1,
		"r := &e.Rejoin":               1,
		"var r *RaceWork":              1,
		"s.Sync.Since = 0":             1,
		"var p *Published":             1,
		"s.Permanent.Failsafe = f":     0,
		"x = e.Race.Stage":             0,
		"e.Race.reset()":               0,
	} {
		if found := strayWrites(t, "other.go", "package fsm; func f() { "+code+" }"); len(found) != want {
			t.Errorf("%s: %q", code, found)
		}
	}
}

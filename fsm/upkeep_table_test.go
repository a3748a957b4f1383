package fsm

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// effectMethods returns the bodies of the methods of effects. Only those can order an action.
func effectMethods(t *testing.T) map[string]*ast.BlockStmt {
	t.Helper()
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	methods := map[string]*ast.BlockStmt{}
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		tree, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range tree.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv != nil && types.ExprString(f.Recv.List[0].Type) == "*effects" {
				methods[f.Name.Name] = f.Body
			}
		}
	}
	return methods
}

// orderable returns the kinds of the actions that a method builds, or the methods that it calls.
func orderable(methods map[string]*ast.BlockStmt, method string) []string {
	kindOf, found := map[string]string{}, map[string]bool{}
	for _, a := range everyKind() {
		kindOf[reflect.TypeOf(a).Name()] = a.Kind()
	}
	for todo := []string{method}; len(todo) > 0; todo = todo[1:] {
		ast.Inspect(methods[todo[0]], func(n ast.Node) bool {
			var name string
			switch n := n.(type) {
			case *ast.AssignStmt:
				return !strings.HasSuffix(types.ExprString(n.Lhs[0]), ".Term") // a part of WriteSync
			case *ast.SelectorExpr:
				return n.Sel.Name != "Kind"
			case *ast.CompositeLit:
				name = types.ExprString(n.Type)
			case *ast.CallExpr:
				name = types.ExprString(n.Fun)
			}
			if called, ok := strings.CutPrefix(name, "e."); ok && methods[called] != nil {
				todo = append(todo, called)
			}
			found[kindOf[name]] = true
			return name != "e.InFlight" && name != "e.doing"
		})
	}
	delete(found, "")
	return slices.Sorted(maps.Keys(found))
}

func TestEachUpkeepRowHasAReasonForExactlyWhatItCanOrder(t *testing.T) {
	methods, ids := effectMethods(t), map[string]bool{}
	for _, row := range upkeepTable() {
		if ids[row.id] {
			t.Errorf("two rows are called %s", row.id)
		}
		ids[row.id] = true
		var explained, can []string
		for _, o := range row.orders {
			explained = append(explained, o.action.Kind())
		}
		name := runtime.FuncForPC(reflect.ValueOf(row.do).Pointer()).Name()
		if _, method, ok := strings.Cut(name, "(*effects)."); !ok {
			t.Errorf("row %s runs %s, which is not a method of effects", row.id, name)
		} else if methods[method] != nil { // else it is a method of State
			can = orderable(methods, method)
		}
		slices.Sort(explained)
		if !slices.Equal(explained, can) {
			t.Errorf("row %s has reasons for %v, but can order %v", row.id, explained, can)
		}
	}
}

func TestTheJournaledDecisionHasTheReasonsOfUpkeep(t *testing.T) {
	w := newWorld(t, 7, 1, args{})
	told := map[UpkeepReason]bool{}
	w.stepped = func(_ *node, _, after State, _ events.Entry, d Decision) {
		journaled, err := Derive(after, d)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range journaled.Upkeep {
			if journaled.Actions[r.Index] != r.Action || r.Action == (Bootstrap{}).Kind() || r.Action == (SetTimer{}).Kind() {
				t.Errorf("%+v is given as a reason for one of %v", r, journaled.Actions)
			}
			r.Index = 0
			told[r] = true
		}
	}
	w.run(30*time.Second, w.healthy)
	w.run(time.Second, nil)
	for _, want := range []UpkeepReason{
		{Action: "grant-lease", Rule: "upkeep/lease", Text: "this member has no lease"},
		{Action: "renew-lease", Rule: "upkeep/lease", Text: "the lease is due for renewal, or has to be confirmed"},
		{Action: "write-status", Rule: "upkeep/leader-keys", Text: "the status key is out of date"},
	} {
		if !told[want] {
			t.Errorf("%+v is not among %+v", want, told)
		}
	}
}

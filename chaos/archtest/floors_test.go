package archtest

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The floors of package fsm, from the bottom. Its doc.go says what each is for.
const (
	mechanismFloor = iota
	phaseFloor
	machineFloor
)

// machineFiles are the top floor. The files step_*.go are the phases, and every other file is a mechanism.
var machineFiles = []string{
	"step.go", "absorb.go", "absorb_outcome.go", "new_run.go", "upkeep_table.go", "timers.go", "graph.go", "report.go",
}

// writesAnyPart is the one exception to a single writer. It builds the state of a new run from that of the last.
const writesAnyPart = "new_run.go"

// ownParts are fields that belong to one mechanism, but are stored inside another part of the state. The journal's format keeps
// them there. Each counts as a part of its own.
var ownParts = []string{
	"Store.Given", "Store.Handed", "Store.Final", "Store.ResumedAt", "Store.Answered", "Store.Refusal", "Store.AheadSince", "Store.Published",
	"Postgres.Promoted", "Postgres.Look", "Postgres.SlotsAgain", "Postgres.CheckpointAgain", "Postgres.Advanced",
}

func floorOf(file string) int {
	switch {
	case slices.Contains(machineFiles, file):
		return machineFloor
	case strings.HasPrefix(file, "step_"):
		return phaseFloor
	default:
		return mechanismFloor
	}
}

func TestTheStateMachineKeepsItsFloors(t *testing.T) {
	loader := newFSMLoader(t)
	fsm := loader.load(t, "", "")
	for _, finding := range slices.Concat(fsm.upwardUses(), fsm.sharedParts()) {
		t.Error(finding)
	}
	writers := fsm.writers()
	for _, part := range ownParts {
		parent, _, _ := strings.Cut(part, ".")
		if len(writers[part]) == 0 || slices.Equal(writers[part], writers[parent]) {
			t.Errorf("%s needs no exception any more", part)
		}
	}
	for _, planted := range []struct {
		file, code string
		findings   int
	}{
		{"other.go", "_ = followingRules()", 1},
		{"other.go", "_ = lingerLimit", 1},
		{"other.go", "review(e)", 1},
		{"step_other.go", "_ = e.seeksUpstream()", 1},
		{"step_other.go", "_ = e.holdsLock()", 0},
		{"other.go", "e.Race = RaceWork{}", 1},
		{"other.go", "_, e.Postgres.Wrote = 1, true", 1},
		{"other.go", "e.Postgres.Look++", 1},
		{"other.go", "e.Race.Peers[0].Position = 1", 1},
		{"other.go", "w := &e.Demote; w.Stage = demoteDone", 1},
		{"other.go", "w := &e.Lease; *w = Lease{}", 1},
		{"other.go", "at := &e.Sync.Again; *at = 0", 1},
		{"other.go", "op := e.Op; op.Since = 0", 1},
		{"other.go", "*e.State = State{}", 1},
		{"other.go", "w := e.Demote; w.Stage = demoteDone", 0},
		{"other.go", "m := &e.Memory; _ = m.Term", 0},
		{"other.go", "e.Race.reset()", 0},
	} {
		fsm := loader.load(t, planted.file, planted.code)
		if found := slices.Concat(fsm.upwardUses(), fsm.sharedParts()); len(found) != planted.findings {
			t.Errorf("%s in %s: %q", planted.code, planted.file, found)
		}
	}
}

// fsmLoader keeps the parsed files and the imported packages between loads.
type fsmLoader struct {
	fset    *token.FileSet
	files   []*ast.File
	imports types.Importer
}

func newFSMLoader(t *testing.T) *fsmLoader {
	l := &fsmLoader{fset: token.NewFileSet()}
	list, err := exec.CommandContext(t.Context(), "go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}", "../../fsm").Output()
	if err != nil {
		t.Fatal("list the imports of fsm:", err)
	}
	compiled := map[string]string{}
	for line := range strings.Lines(string(list)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		compiled[path] = file
	}
	l.imports = importer.ForCompiler(l.fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(compiled[path]) })
	names, _ := filepath.Glob("../../fsm/*.go") // the pattern is valid
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		l.files = append(l.files, l.parse(t, name, nil))
	}
	return l
}

func (l *fsmLoader) parse(t *testing.T, name string, source any) *ast.File {
	file, err := parser.ParseFile(l.fset, name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// load checks the types of package fsm. Unless code is empty, it is the body of a function in a further file.
func (l *fsmLoader) load(t *testing.T, file, code string) *typedFSM {
	p := &typedFSM{fset: l.fset, files: l.files, parts: map[types.Object]bool{}, partOfType: map[types.Type]string{}}
	if code != "" {
		p.files = append(slices.Clone(p.files), l.parse(t, file, "package fsm; func planted(e *effects) { "+code+" }"))
	}
	p.info = types.Info{Uses: map[*ast.Ident]types.Object{}, Types: map[ast.Expr]types.TypeAndValue{}}
	var err error
	if p.pkg, err = (&types.Config{Importer: l.imports}).Check("fsm", l.fset, p.files, &p.info); err != nil {
		t.Fatal(err)
	}
	state := p.pkg.Scope().Lookup("State").Type()
	p.partOfType[state] = wholeState
	for field := range state.Underlying().(*types.Struct).Fields() {
		p.parts[field] = true
		if _, isStruct := pointee(field.Type()).Underlying().(*types.Struct); isStruct {
			p.partOfType[pointee(field.Type())] = field.Name()
		}
	}
	return p
}

const wholeState = "as a whole"

// pointee returns the type that t points to, or t if it is no pointer.
func pointee(t types.Type) types.Type {
	if pointer, ok := t.(*types.Pointer); ok {
		t = pointer.Elem()
	}
	return types.Unalias(t)
}

type typedFSM struct {
	fset  *token.FileSet
	files []*ast.File
	pkg   *types.Package
	info  types.Info
	// parts are the fields of State. partOfType names those that are structs, so that a write through a pointer is found.
	parts      map[types.Object]bool
	partOfType map[types.Type]string
}

func (p *typedFSM) file(at token.Pos) string { return filepath.Base(p.fset.Position(at).Filename) }

// upwardUses finds each use of a name from a higher floor, or from the file of another phase.
func (p *typedFSM) upwardUses() (found []string) {
	for use, object := range p.info.Uses {
		user, owner := p.file(use.Pos()), p.file(object.Pos())
		if object.Pkg() != p.pkg || user == owner {
			continue
		}
		if floorOf(owner) > floorOf(user) || floorOf(owner) == phaseFloor && floorOf(user) == phaseFloor {
			found = append(found, fmt.Sprintf("fsm/%s uses %s of %s: move that into the file of a mechanism", user, use.Name, owner))
		}
	}
	slices.Sort(found)
	return found
}

// sharedParts finds the parts of the state that more than one file writes.
func (p *typedFSM) sharedParts() (found []string) {
	writers := p.writers()
	for _, part := range slices.Sorted(maps.Keys(writers)) {
		if len(writers[part]) > 1 || part == wholeState {
			found = append(found, fmt.Sprintf("State %s is written in %v: let one file do that, and call it", part, writers[part]))
		}
	}
	return found
}

// writers returns the files that write each part.
func (p *typedFSM) writers() map[string][]string {
	writers := map[string][]string{}
	for _, f := range p.files {
		name := p.file(f.Pos())
		for _, target := range p.targets(f) {
			if part := p.partOf(target); part != "" && name != writesAnyPart && !slices.Contains(writers[part], name) {
				writers[part] = append(writers[part], name)
			}
		}
	}
	return writers
}

// targets returns what the file assigns to, and what it keeps a pointer to whose writes could not be followed. A pointer in a
// literal is for a package below fsm, which only reads it.
func (p *typedFSM) targets(f *ast.File) (out []ast.Expr) {
	inLiteral := map[ast.Expr]bool{}
	for n := range ast.Preorder(f) {
		switch n := n.(type) {
		case *ast.AssignStmt:
			out = append(out, n.Lhs...)
		case *ast.IncDecStmt:
			out = append(out, n.X)
		case *ast.KeyValueExpr:
			inLiteral[n.Value] = true
		case *ast.UnaryExpr:
			if n.Op == token.AND && !inLiteral[n] && p.partOfType[pointee(p.info.TypeOf(n))] == "" {
				out = append(out, n.X)
			}
		}
	}
	return out
}

// partOf returns the part of the state in which the target lies, or "" if it lies elsewhere.
func (p *typedFSM) partOf(target ast.Expr) string {
	for field := ""; ; {
		part := ""
		switch x := target.(type) {
		case *ast.SelectorExpr:
			if p.parts[p.info.Uses[x.Sel]] {
				part = x.Sel.Name
			} else {
				part, field = p.partBehind(x.X), x.Sel.Name
			}
			target = x.X
		case *ast.StarExpr:
			part, target = p.partBehind(x.X), x.X
		case *ast.IndexExpr:
			target = x.X
		case *ast.ParenExpr:
			target = x.X
		default:
			return ""
		}
		if slices.Contains(ownParts, part+"."+field) {
			return part + "." + field
		}
		if part != "" {
			return part
		}
	}
}

// partBehind returns the part of the state that the expression may point to, or "".
func (p *typedFSM) partBehind(x ast.Expr) string {
	if _, isPointer := p.info.TypeOf(x).(*types.Pointer); !isPointer {
		return ""
	}
	return p.partOfType[pointee(p.info.TypeOf(x))]
}

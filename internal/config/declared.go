package config

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
)

const (
	// declaredInFile is the part of the dynamic configuration that the file declares.
	declaredInFile = containerSection + ".dynamic"
	// declaredRecord is in the dynamic configuration itself, so one write changes the settings and the record. Its key
	// "values" is the last declaration, and "replaced" has what those settings were before a declaration first named them.
	declaredRecord = "regent.declared"
)

// Declare returns a dynamic configuration with what has changed since the last declaration. A setting that is no longer
// declared gets back its earlier value, unless somebody has edited it since. All other settings stay, so repeating a
// declaration undoes no edit. It returns nil if nothing has changed.
func Declare(dynamic, declaration json.RawMessage) (json.RawMessage, error) {
	t, err := parseMapping(dynamic)
	if err != nil {
		return nil, err
	}
	values, err := parseMapping(declaration)
	if err != nil || !declare(t, values) {
		return nil, err
	}
	return t.JSON(), nil
}

func declare(t, values *yamltree.Node) (changed bool) {
	last := t.At(declaredRecord + ".values")
	replaced := copyOfMapping(t.At(declaredRecord + ".replaced"))
	before, now := declaredPaths(last), declaredPaths(values)
	for _, path := range before {
		if hasPath(now, path) {
			continue
		}
		if samePrinted(getPath(t, path), getPath(last, path)) {
			putPath(t, path, getPath(replaced, path))
		}
		putPath(replaced, path, nil)
		changed = true
	}
	record := yamltree.NewMap(values.Pos)
	for _, path := range now {
		value, current := getPath(values, path), getPath(t, path)
		putPath(record, slices.Concat([]string{"values"}, path), value)
		if !hasPath(before, path) {
			putPath(replaced, path, current)
		} else if samePrinted(value, getPath(last, path)) {
			continue
		}
		changed = true
		if !value.IsMap() || current.IsNull() { // an empty mapping erases nothing
			putPath(t, path, value)
		}
	}
	if len(replaced.Keys) > 0 {
		record.Set("replaced", values.Pos, replaced)
	}
	if len(now) == 0 {
		record = nil
	}
	putPath(t, strings.Split(declaredRecord, "."), record)
	return changed
}

// declaredPaths returns the paths of all scalars, lists and empty mappings below a mapping. A null names no setting.
func declaredPaths(t *yamltree.Node) (paths [][]string) {
	for _, e := range t.Entries() {
		if !e.Value.IsNull() && len(e.Value.Entries()) == 0 {
			paths = append(paths, []string{e.Key})
		}
		for _, below := range declaredPaths(e.Value) {
			paths = append(paths, slices.Concat([]string{e.Key}, below))
		}
	}
	return paths
}

func hasPath(paths [][]string, path []string) bool {
	return slices.ContainsFunc(paths, func(p []string) bool { return slices.Equal(p, path) })
}

func samePrinted(a, b *yamltree.Node) bool { return !a.IsNull() && a.PyString() == b.PyString() }

func copyOfMapping(t *yamltree.Node) *yamltree.Node {
	if !t.IsMap() {
		return yamltree.NewMap(yamltree.Pos{})
	}
	return t.Clone()
}

// getPath is like At, for names that may have dots, as parameters do.
func getPath(t *yamltree.Node, path []string) *yamltree.Node {
	for _, name := range path {
		t = t.Get(name)
	}
	return t
}

// putPath sets a copy of the value. A null removes the key, and the mappings that become empty by that.
func putPath(t *yamltree.Node, path []string, value *yamltree.Node) {
	if !value.IsNull() {
		setPath(t, path, value.Clone())
		return
	}
	for ; len(path) > 0; path = path[:len(path)-1] {
		parent := getPath(t, path[:len(path)-1])
		if parent.Get(path[len(path)-1]) == nil {
			return
		}
		parent.Remove(path[len(path)-1])
		if len(parent.Keys) > 0 {
			return
		}
	}
}

// firstDynamic returns the dynamic configuration of a new cluster: bootstrap.dcs with the file's declaration. It is nil if the
// file has neither.
func firstDynamic(root *yamltree.Node) *yamltree.Node {
	first := root.At(firstShared)
	if declared := root.At(declaredInFile); len(declared.Entries()) > 0 {
		first = copyOfMapping(first)
		declare(first, declared)
	}
	if !first.IsMap() {
		return nil
	}
	return first
}

// checkDeclared reports the problems that the declaration adds to bootstrap.dcs. One that would leave a setting without
// effect is an error, so that a rollout stops at its first member instead of seeming to succeed.
func checkDeclared(root *yamltree.Node) (problems []Problem) {
	declared := root.At(declaredInFile)
	if declared.IsNull() {
		return nil
	}
	if !declared.IsMap() {
		return []Problem{problemAt(declared.Pos, Error, declaredInFile, "is "+declared.Kind.String()+", not a mapping",
			"write `key: value` lines below it")}
	}
	const prefix = declaredInFile + "."
	had := checkDynamic(normalizeDynamic(copyOfMapping(root.At(firstShared))), prefix)
	for _, p := range checkDynamic(normalizeDynamic(copyOfMapping(firstDynamic(root))), prefix) {
		if slices.Contains(had, p) {
			continue
		}
		if p.Refusal != "" || slices.Contains([]problemKind{unknownKey, wrongKind, unwritable, replaced}, p.kind) {
			p.Severity = Error
		}
		problems = append(problems, p)
	}
	return problems
}

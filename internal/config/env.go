package config

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
)

const envPrefix = "PATRONI_"

// configurationVariable holds a whole YAML document, for hosts without files.
const configurationVariable = envPrefix + "CONFIGURATION"

// oldVariables are spellings from before there was a log section.
var oldVariables = map[string]string{
	"LOGLEVEL": "LOG_LEVEL", "LOGFORMAT": "LOG_FORMAT", "LOG_DATEFMT": "LOG_DATEFORMAT",
}

// variables returns the non-empty PATRONI_* variables, without their prefix. If a name is repeated, the last value
// counts.
func variables(environ []string) map[string]string {
	vars := map[string]string{}
	for _, kv := range environ {
		name, value, ok := strings.Cut(kv, "=")
		if rest, ours := strings.CutPrefix(name, envPrefix); ok && ours && value != "" {
			vars[rest] = value
		}
	}
	for old, name := range oldVariables {
		if v, ok := vars[old]; ok {
			delete(vars, old)
			if _, both := vars[name]; !both {
				vars[name] = v
			}
		}
	}
	return vars
}

// environmentTree turns the variables into a tree that is merged over the file's. Like Patroni, it ignores a variable
// that matches no setting, because scripts use the same prefix.
func environmentTree(vars map[string]string) (*yamltree.Node, []Problem) {
	byVariable := map[string]key{}
	for _, row := range localIndex.rows {
		if row.env != "" {
			byVariable[row.env] = row
		}
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(vars)), func(name string) bool { return byVariable[name].env == "" })
	root := yamltree.NewMap(yamltree.Pos{Source: "environment"})
	var problems []Problem
	for _, name := range names {
		row, at := byVariable[name], yamltree.Pos{Source: envPrefix + name}
		val, ok := environmentValue(row, vars[name], at)
		if !ok {
			p := problemAt(at, Warning, row.path, "can't be read: its type is "+row.typ.String()+"; it is ignored", "")
			problems = append(problems, p)
			continue
		}
		setPath(root, strings.Split(row.path, "."), val)
	}
	return root, problems
}

// FromEnvironment returns the settings that the PATRONI_* variables make, with their secrets, as a JSON mapping.
func FromEnvironment(environ []string) json.RawMessage {
	root, _ := environmentTree(variables(environ)) // an unreadable variable is left out, as the agent does
	return root.JSON()
}

func setPath(t *yamltree.Node, path []string, val *yamltree.Node) {
	for _, name := range path[:len(path)-1] {
		next := t.Get(name)
		if !next.IsMap() {
			next = yamltree.NewMap(val.Pos)
			t.Set(name, val.Pos, next)
		}
		t = next
	}
	t.Set(path[len(path)-1], val.Pos, val)
}

// environmentValue reads a variable by the type of its setting: booleans and numbers
// by their words, lists as a,b or [a, b] or YAML's dashes, mappings as {k: v} or
// k: v, k2: v2.
func environmentValue(row key, text string, at yamltree.Pos) (*yamltree.Node, bool) {
	text = strings.TrimSpace(text)
	switch row.typ {
	case tBool:
		b, ok := readBool(yamltree.NewString(text, at))
		return yamltree.NewBool(b, at), ok
	case tInt:
		n, err := strconv.ParseInt(text, 10, 64)
		return yamltree.NewInt(n, at), err == nil
	case tStrings, tLines:
		if strings.HasPrefix(text, "-") {
			return environmentYAML(text, at)
		}
		list := &yamltree.Node{Kind: yamltree.List, Pos: at}
		for _, item := range splitList(text) {
			list.List = append(list.List, yamltree.NewString(item, at))
		}
		return list, true
	case tSettings:
		if !strings.HasPrefix(text, "{") {
			text = "{" + text + "}"
		}
		return environmentYAML(text, at)
	case tFree, tFormat:
		if strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[") || row.typ == tFree && strings.HasPrefix(text, "- ") {
			return environmentYAML(text, at)
		}
	}
	return yamltree.NewString(text, at), true
}

func environmentYAML(text string, at yamltree.Pos) (*yamltree.Node, bool) {
	t, _ := parseYAML(at.Source, []byte(text))
	if t == nil || t.Kind < yamltree.List {
		return nil, false
	}
	return t, true
}

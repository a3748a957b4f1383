package config

import (
	"sort"
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// Change is one setting that differs between two configurations.
type Change struct {
	// Path is dotted; below parameters and other free mappings it goes on to the key.
	Path string
	// NeedsRestart is set if the change needs a restart of the agent. A reload applies all others.
	NeedsRestart bool
}

// Diff names the settings that differ, sorted by path. Two spellings of one setting
// don't differ, nor do two values that print the same.
func Diff(old, updated *Config) []Change {
	var changes []Change
	diffTrees("", old.root, updated.root, &changes)
	sort.Slice(changes, func(i, j int) bool { return changes[i].Path < changes[j].Path })
	return changes
}

func diffTrees(path string, a, b *yamltree.Node, changes *[]Change) {
	aMap, bMap := a.IsMap(), b.IsMap()
	if !aMap && !bMap {
		if a.PyString() != b.PyString() || a.IsNull() != b.IsNull() {
			*changes = append(*changes, Change{Path: path, NeedsRestart: needsRestart(path)})
		}
		return
	}
	seen := map[string]bool{}
	for _, side := range []*yamltree.Node{a, b} {
		for _, e := range side.Entries() {
			if !seen[e.Key] {
				seen[e.Key] = true
				diffTrees(yamltree.JoinPath(path, e.Key), a.Get(e.Key), b.Get(e.Key), changes)
			}
		}
	}
}

// needsRestart looks the path up in the table. If it has no row, the nearest parent's row applies.
func needsRestart(path string) bool {
	for path != "" {
		if row, ok := localIndex.row(path); ok {
			return row.restart
		}
		path = path[:max(strings.LastIndexByte(path, '.'), 0)]
	}
	return false
}

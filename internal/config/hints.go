package config

import (
	_ "embed"
	"slices"
	"strings"
	"sync"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// serverSettings are the names of the settings of PostgreSQL 12 to 19, a line each, in lower case.
//
//go:embed parameters.txt
var serverSettings string

var sortedServerSettings = sync.OnceValue(func() []string { return slices.Sorted(strings.FieldsSeq(serverSettings)) })

func isServerSetting(name string) bool {
	_, found := slices.BinarySearch(sortedServerSettings(), strings.ToLower(name))
	return found
}

// misplacedKeys are adjacent keys that lack one level of indentation, and so are beside their section instead of inside
// it.
type misplacedKeys struct {
	section string // dotted
	empty   bool   // the section has no other keys
	keys    []yamltree.Entry
	parent  string // where the keys are now
	problem int    // index of the problem, which replaces those about the missing settings
}

// sectionFor finds the section that an unknown key probably belongs to: the preceding section, or the last one within
// that. An empty section is assumed to be missing whatever follows it.
func (c *checker) sectionFor(parent string, above *yamltree.Entry, name string) (section string, empty bool) {
	if above == nil {
		return "", false
	}
	section = yamltree.JoinPath(parent, above.Key)
	if above.Value.IsNull() {
		return section, true
	}
	for t := above.Value; ; {
		if c.knows(section, name) {
			return section, t.IsNull()
		}
		if len(t.Entries()) == 0 {
			return "", false
		}
		last := t.Keys[len(t.Keys)-1]
		section, t = yamltree.JoinPath(section, last.Key), last.Value
	}
}

// knows reports whether a section has a key of its own by that name.
func (c *checker) knows(section, name string) bool {
	if row, ok := c.index.row(section); ok && row.typ == tSettings {
		return strings.HasSuffix(section, "parameters") && isServerSetting(name)
	}
	if inner, ok := strings.CutPrefix(section+".", "bootstrap.dcs."); ok && c.index == localIndex {
		return slices.Contains(dynamicIndex.children(strings.TrimSuffix(inner, ".")), name)
	}
	return slices.Contains(c.index.children(section), name)
}

// noteMisplaced records a wrongly indented key, and groups it with adjacent ones of the same section.
func (c *checker) noteMisplaced(parent string, e *yamltree.Entry, section string, empty bool) {
	if n := len(c.lost); n > 0 && c.lost[n-1].section == section && c.lost[n-1].parent == parent {
		c.lost[n-1].keys = append(c.lost[n-1].keys, *e)
		if len(c.lost[n-1].keys) <= mostNamed {
			c.problems[c.lost[n-1].problem] = c.misplacedProblem(c.lost[n-1])
		}
		return
	}
	c.lost = append(c.lost,
		misplacedKeys{section: section, empty: empty, keys: []yamltree.Entry{*e}, parent: parent, problem: len(c.problems)})
	c.problems = append(c.problems, c.misplacedProblem(c.lost[len(c.lost)-1]))
}

func (c *checker) misplacedProblem(l misplacedKeys) Problem {
	names := make([]string, len(l.keys))
	for i, e := range l.keys {
		names[i] = e.Key
	}
	stand, them, they := "stands", "it", "it belongs"
	if len(names) > 1 {
		stand, them, they = "stand", "them", "they belong"
	}
	where := "`" + c.prefix + l.section + ":`"
	if within, ok := strings.CutPrefix(l.section, l.parent+"."); ok && !strings.Contains(within, ".") {
		where = "`" + within + ":`"
	}
	message := stand + " beside " + where + ", not under it"
	if l.empty {
		message = stand + " beside " + where + ", which is empty, not under it"
	}
	return problemAt(l.keys[0].Pos, Warning, c.prefix+yamltree.JoinPath(l.parent, strings.Join(names, ", ")), message,
		"indent "+them+" deeper than "+where+" if "+they+" there")
}

// missing reports whether a setting is missing only because its key is wrongly indented.
func (l misplacedKeys) missing(path string) bool {
	return slices.ContainsFunc(l.keys, func(e yamltree.Entry) bool {
		return strings.HasPrefix(path+".", yamltree.JoinPath(l.section, e.Key)+".")
	})
}

// suggest returns a "did you mean" hint for an unknown key.
func (c *checker) suggest(path string, e *yamltree.Entry) string {
	if len(c.problems) > mostNamed {
		return ""
	}
	paths := slices.Clone(c.index.leaves[e.Key])
	if c.prefix == "" {
		for _, p := range dynamicIndex.leaves[e.Key] {
			paths = append(paths, "bootstrap.dcs."+p)
		}
	}
	if len(paths) > 0 {
		slices.SortStableFunc(paths, func(a, b string) int { return c.fit(b, path, e.Value) - c.fit(a, path, e.Value) })
		return "did you mean `" + c.prefix + paths[0] + "`? Check the indentation"
	}
	best, bestDistance := "", 3
	for _, candidate := range c.index.children(path) {
		if max(len(e.Key)-len(candidate), len(candidate)-len(e.Key)) >= bestDistance {
			continue
		}
		d := distance(strings.ToLower(e.Key), candidate)
		if d < bestDistance && d*3 <= len(candidate) {
			best, bestDistance = candidate, d
		}
	}
	if best == "" {
		return ""
	}
	return "did you mean `" + c.prefix + yamltree.JoinPath(path, best) + "`?"
}

// fit scores how well a setting matches a value that was found elsewhere: first by common keys, then by a common
// section.
func (c *checker) fit(path, found string, val *yamltree.Node) int {
	fits := 0
	for _, e := range val.Entries() {
		if c.knows(path, e.Key) {
			fits += 2
		}
	}
	section, _, _ := strings.Cut(path, ".")
	if at, _, _ := strings.Cut(found, "."); at == section {
		fits++
	}
	return fits
}

// distance returns the edit distance: the number of letters to insert, delete, replace or swap.
func distance(a, b string) int {
	prev2, prev, cur := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range prev {
		prev[j] = j
	}
	for i := 1; i <= len(a); i++ {
		cur[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			cur[j] = min(prev[j]+1, cur[j-1]+1, prev[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				cur[j] = min(cur[j], prev2[j-2]+1)
			}
		}
		prev2, prev, cur = prev, cur, prev2
	}
	return prev[len(b)]
}

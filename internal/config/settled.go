package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const firstShared = "bootstrap.dcs"

// OnlyNew reports whether a problem is about bootstrap.dcs, which is ignored once the cluster exists.
func (p Problem) OnlyNew() bool {
	return p.Path == firstShared || strings.HasPrefix(p.Path, firstShared+".")
}

// Settled adapts a configuration and the problems from Validate to a cluster that already exists. /config has replaced
// bootstrap.dcs there, so the problems of that section become one notice.
func Settled(c *Config, ps []Problem) (*Config, []Problem) {
	i := slices.IndexFunc(ps, Problem.OnlyNew)
	if i < 0 {
		return c, ps
	}
	notice := ps[i]
	notice.Severity, notice.Path, notice.Value, notice.kind = Notice, firstShared, "", other
	notice.Message = "is ignored: the cluster exists, and its dynamic configuration is in /config"
	notice.Hint = "remove the section, which would be refused for a new cluster; `regent edit-config` changes the dynamic configuration"
	if worst, _ := Worst(slices.DeleteFunc(slices.Clone(ps), func(p Problem) bool { return !p.OnlyNew() })); worst < Warning {
		return c, ps
	}
	rest := slices.DeleteFunc(slices.Clone(ps), Problem.OnlyNew)
	root := c.root.Clone()
	root.Get("bootstrap").Remove("dcs")
	out := decodeConfig(c.Source, root, c.displacedRunDir)
	out.problems = c.problems
	return out, ordered(append(rest, notice))
}

// Unread warns about files of Patroni's Raft in the embedded store's directory, because that store can't read them. It
// reports nothing once the embedded store has its own data.
func Unread(c *Config) []Problem {
	if c.Store != "raft" || c.Raft.DataDir == "" {
		return nil
	}
	left, err := filepath.Glob(filepath.Join(globText(c.Raft.DataDir), "*.journal"))
	if _, begun := os.Stat(filepath.Join(c.Raft.DataDir, "raft.db")); err != nil || len(left) == 0 || begun == nil {
		return nil
	}
	v := validator{c: c, root: c.root}
	v.add(Warning, "raft.data_dir", "holds the store of Patroni's Raft ("+filepath.Base(left[0])+"), which isn't taken over: "+
		"the cluster's dynamic configuration and history would start over",
		"bring them along with `regent dcs import`, see docs/from-patroni.md")
	return v.problems
}

// globText escapes a path for use in a glob pattern.
func globText(path string) string {
	return strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`).Replace(path)
}
